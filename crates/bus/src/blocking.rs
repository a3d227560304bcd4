//! Blocking method calls to systemd, without threads or an async runtime.
//!
//! Like `systemctl`, root uses systemd's private socket, which works while the bus is down. zbus encodes and decodes
//! the messages, but its `Connection` cannot be used there: it rejects systemd's sender, which is not a unique name.

use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;
use std::io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, NotFound, UnexpectedEof};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};
use zbus::message::Type::{Error as ErrorReply, MethodReturn, Signal};
use zbus::wire::serialized::{Context, Data};
use zbus::wire::{BE, LE};
use zbus::{Error, Message, OwnedObjectPath, Result, Type, Variant};

const PRIVATE_SOCKET: &str = "/run/systemd/private";
const RE_EXECUTION_TIMEOUT: Duration = Duration::from_secs(30);
/// systemd does not answer during a reload. `systemctl` waits this long for the handshake.
const TIMEOUT: Duration = Duration::from_secs(90);
/// How often a query is repeated after systemd has closed the connection, and the delay before each attempt.
const REPEATS: u32 = 50;
const REPEAT_DELAY: Duration = Duration::from_millis(100);
/// The length of a header up to its first field.
const FIXED_HEADER: usize = 16;
/// The codes of the header fields that name the signal or the error, and identify the call.
const MEMBER: u8 = 3;
const ERROR_NAME: u8 = 4;
const REPLY_SERIAL: u8 = 5;
/// The bus answers with this error when systemd disconnects from it.
const NO_REPLY: &str = "org.freedesktop.DBus.Error.NoReply";

/// A connection for one series of calls. Do not keep it: systemd queues every signal for its direct clients, and
/// disconnects them when it is re-executed.
pub struct Connection {
    stream: BufReader<UnixStream>,
    /// The result of each job that has ended since the connection was opened, by its object path.
    job_results: BTreeMap<String, String>,
}

impl Connection {
    /// Makes calls that change nothing, and repeats them if systemd is re-executed meanwhile.
    pub fn query<T>(calls: impl Fn(&mut Self) -> Result<T>) -> Result<T> {
        repeat_if_disconnected(|| calls(&mut Self::open()?))
    }

    /// Makes calls that can be repeated, as root. It waits for a systemd that is being re-executed.
    pub fn command<T>(calls: impl Fn(&mut Self) -> Result<T>) -> Result<T> {
        let attempt = || {
            calls(&mut Self::authenticate(UnixStream::connect(
                PRIVATE_SOCKET,
            )?)?)
        };
        let is_final = |result: &Result<T>| match result {
            Err(Error::InputOutput(error)) => ![
                UnexpectedEof,
                BrokenPipe,
                ConnectionReset,
                ConnectionRefused,
                NotFound,
            ]
            .contains(&error.kind()),
            _ => true,
        };
        // The calls themselves may take longer than the timeout.
        let first = attempt();
        if is_final(&first) {
            first
        } else {
            hotspare_os::wait::poll(RE_EXECUTION_TIMEOUT, 100, attempt, is_final)
        }
    }

    /// Returns the result of a job that this connection has queued. systemd signals it to all of its direct clients.
    pub fn await_job(&mut self, job: &str) -> Result<String> {
        self.stream.get_ref().set_read_timeout(None)?;
        loop {
            if let Some(result) = self.job_results.get(job) {
                return Ok(result.clone());
            }
            self.receive()?;
        }
    }

    fn open() -> Result<Self> {
        if hotspare_os::is_root()
            && let Ok(stream) = UnixStream::connect(PRIVATE_SOCKET)
        {
            return Self::authenticate(stream);
        }

        let mut bus = Self::authenticate(UnixStream::connect("/run/dbus/system_bus_socket")?)?;
        let hello = Message::method_call("/org/freedesktop/DBus", "Hello")
            .destination("org.freedesktop.DBus")
            .interface("org.freedesktop.DBus");
        bus.exchange::<String>(&hello.build(&())?)?;
        Ok(bus)
    }

    /// Sends `BEGIN` with the request, and no message before the answer. sd-bus can leave a message unprocessed if it
    /// reads it together with `BEGIN`.
    fn authenticate(mut stream: UnixStream) -> Result<Self> {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(b"\0AUTH EXTERNAL\r\nDATA\r\nBEGIN\r\n")?;

        let mut reader = BufReader::new(stream);
        for expected in ["DATA", "OK"] {
            let mut line = String::new();
            if reader.read_line(&mut line)? == 0 {
                return Err(io::Error::from(UnexpectedEof).into());
            }
            if !line.starts_with(expected) {
                return Err(Error::Handshake(format!("unexpected reply {line:?}")));
            }
        }
        Ok(Self::new(reader))
    }

    fn new(stream: BufReader<UnixStream>) -> Self {
        Self {
            stream,
            job_results: BTreeMap::new(),
        }
    }

    /// Calls a method of the object at `path` below systemd's root object.
    pub fn call<T: DeserializeOwned + Type>(
        &mut self,
        path: &str,
        interface: &str,
        method: &str,
        arguments: &(impl Serialize + Type),
    ) -> Result<T> {
        let call = Message::method_call(format!("/org/freedesktop/systemd1{path}"), method)
            .destination("org.freedesktop.systemd1")
            .interface(interface);
        self.exchange(&call.build(arguments)?)
    }

    /// Sends a call and skips all messages up to its reply. An error reply of systemd becomes [`Error::Failure`].
    fn exchange<T: DeserializeOwned + Type>(&mut self, call: &Message) -> Result<T> {
        let serial = Variant::from(call.primary_header().serial_num().get());
        self.stream.get_mut().write_all(call.data())?;

        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            let (header, body) = self.receive()?;
            let is_error = header[1] == ErrorReply as u8;
            if !is_error && header[1] != MethodReturn as u8 {
                continue;
            }

            let fields = header.slice(FIXED_HEADER - 4..);
            let (fields, _) = fields.deserialize::<BTreeMap<u8, Variant>>()?;
            if fields.get(&REPLY_SERIAL) == Some(&serial) {
                if fields.get(&ERROR_NAME) == Some(&Variant::from(NO_REPLY)) {
                    return Err(io::Error::from(ConnectionReset).into());
                }
                if is_error {
                    return Err(Error::Failure(body.deserialize()?.0));
                }
                return Ok(body.deserialize()?.0);
            }
        }
        Err(io::Error::from(io::ErrorKind::TimedOut).into())
    }

    /// Reads the header and the body of the next message.
    fn receive(&mut self) -> Result<(Data<'static, 'static>, Data<'static, 'static>)> {
        let mut header = vec![0; FIXED_HEADER];
        self.stream.read_exact(&mut header)?;
        let endian = if header[0] == b'l' { LE } else { BE };
        let body_length = endian.read_u32(&header[4..]) as usize;
        let fields_length = endian.read_u32(&header[12..]) as usize;

        header.resize(FIXED_HEADER + fields_length.next_multiple_of(8), 0);
        self.stream.read_exact(&mut header[FIXED_HEADER..])?;
        let mut body = vec![0; body_length];
        self.stream.read_exact(&mut body)?;

        let context = Context::new(endian, 0);
        let (header, body) = (Data::new(header, context), Data::new(body, context));
        if header[1] == Signal as u8 {
            let fields = header.slice(FIXED_HEADER - 4..);
            let (fields, _) = fields.deserialize::<BTreeMap<u8, Variant>>()?;
            if fields.get(&MEMBER) == Some(&Variant::from("JobRemoved")) {
                let ((_, job, _, result), _) =
                    body.deserialize::<(u32, OwnedObjectPath, String, String)>()?;
                self.job_results.insert(job.to_string(), result);
            }
        }
        Ok((header, body))
    }
}

/// A socket that is absent from the start means that systemd is not running, so that is not repeated.
fn repeat_if_disconnected<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    for repeats in 0..REPEATS {
        match attempt() {
            Err(Error::InputOutput(error))
                if matches!(error.kind(), UnexpectedEof | BrokenPipe | ConnectionReset)
                    || repeats > 0 && matches!(error.kind(), ConnectionRefused | NotFound) =>
            {
                std::thread::sleep(REPEAT_DELAY);
            }
            result => return result,
        }
    }
    attempt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_survives_the_re_execution_of_systemd() {
        let connect = |answer: Option<&str>| {
            let Some(answer) = answer else {
                return Err(io::Error::from(ConnectionRefused).into());
            };
            let (ours, mut theirs) = UnixStream::pair().unwrap();
            theirs.write_all(answer.as_bytes()).unwrap();
            theirs.shutdown(std::net::Shutdown::Write).unwrap();
            Connection::authenticate(ours)
        };
        let succeeds = |answers: &[Option<&str>]| {
            let mut answers = answers.iter();
            repeat_if_disconnected(|| connect(*answers.next().unwrap())).is_ok()
        };
        let accepted = Some("DATA\r\nOK 00\r\n");
        assert!(succeeds(&[Some(""), None, accepted]));
        assert!(!succeeds(&[None, accepted]), "systemd is not running");
        assert!(!succeeds(&[Some("REJECTED\r\n"), accepted]));
    }

    /// Encodes a message as systemd does on its private socket.
    fn encode(kind: u8, serial: u32, text: &str) -> Vec<u8> {
        let context = Context::new(LE, 0);
        let body = zbus::wire::to_bytes(context, text).unwrap();
        let fields = vec![
            (REPLY_SERIAL, Variant::from(serial)),
            (ERROR_NAME, Variant::from(text)),
            (7, Variant::from("org.freedesktop.systemd1")),
            (8, Variant::from(zbus::Signature::Str)),
        ];
        let header = (b'l', kind, 1_u8, 1_u8, body.len() as u32, 1_u32, fields);
        let mut bytes = zbus::wire::to_bytes(context, &header).unwrap().to_vec();
        bytes.resize(bytes.len().next_multiple_of(8), 0);
        [bytes, body.to_vec()].concat()
    }

    #[test]
    fn finds_the_reply_among_other_messages() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let call = Message::method_call("/", "Get").build(&()).unwrap();
        let serial = call.primary_header().serial_num().get();
        let script = [
            b"DATA\r\nOK 00\r\n".to_vec(),
            encode(4, serial, "a signal"),
            encode(2, serial + 1, "another reply"),
            encode(2, serial, "active"),
            encode(3, serial, "Access denied"),
        ];
        theirs.write_all(&script.concat()).unwrap();
        theirs.shutdown(std::net::Shutdown::Write).unwrap();

        let mut connection = Connection::authenticate(ours).unwrap();
        let mut next = || connection.exchange::<String>(&call);
        assert_eq!(next().unwrap(), "active");
        assert_eq!(next(), Err(Error::Failure("Access denied".into())));
        assert!(matches!(next(), Err(Error::InputOutput(_))));
    }

    #[test]
    fn a_query_over_the_bus_is_repeated_when_systemd_leaves_it() {
        let call = Message::method_call("/", "Get").build(&()).unwrap();
        let serial = call.primary_header().serial_num().get();
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let replies = [encode(3, serial, NO_REPLY), encode(2, serial, "active")];
        theirs.write_all(&replies.concat()).unwrap();

        let mut connection = Connection::new(BufReader::new(ours));
        let state = repeat_if_disconnected(|| connection.exchange::<String>(&call));
        assert_eq!(state.unwrap(), "active");
    }

    #[test]
    fn a_rejected_handshake_is_an_error() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.write_all(b"DATA\r\nREJECTED\r\n").unwrap();
        assert!(Connection::authenticate(ours).is_err());
    }
}
