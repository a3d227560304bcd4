//! Reads the configuration file and decodes it to text.

use crate::limits;

/// Decodes UTF-8, or UTF-16 with a byte-order mark. The mark is dropped, and invalid bytes become U+FFFD.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    encoding_rs::UTF_8.decode(bytes).0.into_owned()
}

/// Reads a file up to the size limit, without hanging on an endless device or a FIFO that has no writer.
pub fn read(path: &std::path::Path) -> std::io::Result<Vec<u8>> {
    use rustix::fs::{Mode, OFlags, fcntl_setfl, open};
    use std::io::Read;
    let file = open(
        path,
        OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    fcntl_setfl(&file, OFlags::empty())?; // Block if a FIFO does have a writer.
    let mut bytes = Vec::new();
    let most = limits::FILE as u64;
    std::fs::File::from(file)
        .take(most + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > limits::FILE {
        let message = format!("the file is larger than the limit of {} KiB", most >> 10);
        return Err(std::io::Error::new(
            std::io::ErrorKind::FileTooLarge,
            message,
        ));
    }
    Ok(bytes)
}
