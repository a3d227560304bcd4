fn main() -> std::process::ExitCode {
    hotspare_arbiter::witness::main()
}
