/// The files that `hotspare install` installs.
const FILES: hotspare_cli::EmbeddedFiles = include!(concat!(env!("OUT_DIR"), "/files.rs"));

fn main() -> std::process::ExitCode {
    hotspare_daemon::set_version(env!("HOTSPARE_VERSION"));
    hotspare_cli::main(FILES)
}
