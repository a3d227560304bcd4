//! `lab-witness` is the standalone witness, without the static build.

fn main() -> std::process::ExitCode {
    hotspare_arbiter::witness::main()
}
