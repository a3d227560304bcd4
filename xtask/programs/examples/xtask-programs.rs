fn main() -> anyhow::Result<()> {
    hotspare_xtask_programs::run()
}
