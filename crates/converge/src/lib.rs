use hotspare_os::prelude::*;
pub fn serve() -> Result<Exit> { Ok(Exit::Done) }
pub mod step { use super::*; pub fn run(_: &str) -> Result<Exit> { Ok(Exit::Done) } }
pub mod export { use super::*; pub fn run(_: bool) -> Result<Exit> { Ok(Exit::Done) } }
