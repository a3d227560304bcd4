//! A connection that speaks RESP2. It never reconnects, so a caller cannot continue with a restarted server unawares.

use hotspare_os::prelude::*;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Error, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Bounds the nesting of a reply.
const DEPTH_MAX: usize = 12;

/// The strings and numbers of a reply in order, or the server's error message.
pub type Reply = Result<Vec<String>, String>;

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn open(
        address: SocketAddr,
        login: Option<(&str, &str)>,
        timeout: Duration,
    ) -> Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout).and_then(|stream| {
            stream.set_read_timeout(Some(timeout))?;
            stream.set_write_timeout(Some(timeout))?;
            stream.set_nodelay(true).map(|()| stream)
        });
        let stream = stream.context(Exit::Unavailable, format!("cannot connect to {address}"))?;
        let mut connection = Self(BufReader::new(stream));
        if let Some((user, password)) = login {
            connection.call(&["AUTH", user, password])?;
        }
        Ok(connection)
    }

    /// Sends the commands in one write, which the server executes without serving another client in between.
    pub fn pipeline(&mut self, commands: &[&[&str]]) -> Result<Vec<Reply>> {
        let mut request = String::new();
        for command in commands {
            request += &format!("*{}\r\n", command.len());
            request.extend(
                command
                    .iter()
                    .map(|word| format!("${}\r\n{word}\r\n", word.len())),
            );
        }
        let sent = self.0.get_mut().write_all(request.as_bytes());
        sent.and_then(|()| {
            commands
                .iter()
                .map(|_| read_reply(&mut self.0, 0))
                .collect()
        })
        .context(Exit::Unavailable, "the server does not answer")
    }

    pub fn call(&mut self, command: &[&str]) -> Result<Vec<String>> {
        self.pipeline(&[command])?
            .remove(0)
            .map_err(|message| failure!(No, "{} failed: {message}", command[0]))
    }
}

fn read_reply(input: &mut impl BufRead, depth: usize) -> std::io::Result<Reply> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    let invalid = || Error::other("the connection was closed, or the reply is invalid");
    let (kind, rest) = line
        .strip_suffix("\r\n")
        .and_then(|line| line.split_at_checked(1))
        .ok_or_else(invalid)?;
    Ok(match (kind, rest.parse::<u64>()) {
        ("+" | ":", _) => Ok(vec![rest.into()]),
        ("-", _) => Err(rest.into()),
        ("$" | "*", Err(_)) if rest == "-1" => Ok(Vec::new()),
        ("$", Ok(length)) => {
            let mut text = Vec::new();
            input.by_ref().take(length).read_to_end(&mut text)?;
            input.read_exact(&mut [0; 2])?;
            Ok(vec![String::from_utf8_lossy_owned(text)])
        }
        ("*", Ok(count)) if depth < DEPTH_MAX => {
            let items = (0..count)
                .map(|_| read_reply(input, depth + 1))
                .collect::<std::io::Result<Vec<_>>>()?;
            items
                .into_iter()
                .collect::<Result<Vec<_>, _>>()
                .map(|items| items.concat())
        }
        _ => return Err(invalid()),
    })
}

/// The fields of `INFO`, or the parameters of `CONFIG GET`.
#[derive(Clone, Debug, Default)]
pub struct Fields(BTreeMap<String, String>);

impl Fields {
    pub fn from_info(reply: &[String]) -> Self {
        let fields = reply
            .iter()
            .flat_map(|text| text.lines())
            .filter_map(|line| line.split_once(':'));
        Self(
            fields
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }

    pub fn from_pairs(reply: &[String]) -> Self {
        Self(
            reply
                .chunks(2)
                .filter_map(|pair| Some((pair[0].clone(), pair.get(1)?.clone())))
                .collect(),
        )
    }

    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    /// Returns whether the keyspace section lists a database.
    pub fn has_keys(&self) -> bool {
        self.0
            .iter()
            .any(|(name, value)| name.starts_with("db") && value.starts_with("keys="))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_flattened_and_truncated_ones_are_errors() {
        let nested = b"*3\r\n$4\r\na\r\nb\r\n*2\r\n:7\r\n$-1\r\n+OK\r\n";
        assert_eq!(
            read_reply(&mut &nested[..], 0).unwrap().unwrap(),
            ["a\r\nb", "7", "OK"]
        );
        assert_eq!(
            read_reply(&mut &b"-LOADING wait\r\n"[..], 0)
                .unwrap()
                .unwrap_err(),
            "LOADING wait"
        );
        assert!((0..nested.len()).all(|end| read_reply(&mut &nested[..end], 0).is_err()));
        assert!(read_reply(&mut "*1\r\n".repeat(100).as_bytes(), 0).is_err());
    }
}
