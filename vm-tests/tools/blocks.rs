//! `lab-blocks` issues concurrent random writes, discards, flushes and reads, and verifies the results. A sector must
//! hold its last acknowledged write or a later unacknowledged one.
//!
//! In-flight ranges never overlap, but they can share pages. A value that has been read must persist.

use hotspare_core::rng::Rng;
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, OFlag, fallocate};
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

const USAGE: &str = "lab-blocks serve DEVICE PORT            does what it is asked with a disk, past the page cache
lab-blocks ask ADDRESS:PORT FILE SEED   until SIGTERM; FILE has what may be in each sector, from one time to the next
lab-blocks check ADDRESS:PORT FILE      reads everything, which must be as FILE says, and is noted there";
const SECTOR: usize = 512;
/// The largest request in sectors, which exceeds the volume's maximum request size.
const MAX_SECTORS: u64 = 4096;
const CLIENTS: u64 = 6;
/// The request timeout. The server may have lost power or be waiting for a replica.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest tolerated outage.
const OUTAGE: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    /// Opens a connection. `number` is its generation, and requests from earlier connections are cancelled.
    Begin,
    Size,
    Read,
    Write,
    /// Zeroes a range through the kernel.
    Zero,
    /// Discards a range, which the volume must zero.
    Discard,
    Flush,
}
const ACTS: [Operation; 7] = [
    Operation::Begin,
    Operation::Size,
    Operation::Read,
    Operation::Write,
    Operation::Zero,
    Operation::Discard,
    Operation::Flush,
];

#[derive(Clone, Copy, Debug)]
struct Request {
    act: Operation,
    client: u64,
    number: u64,
    /// In sectors.
    at: u64,
    len: u64,
}

impl Request {
    fn send(&self, mut wire: &TcpStream) -> io::Result<()> {
        let words = [self.act as u64, self.client, self.number, self.at, self.len];
        wire.write_all(&words.map(u64::to_be_bytes).concat())
    }

    fn receive(wire: &TcpStream) -> io::Result<Request> {
        let words = receive(wire, 5)?;
        let act = *ACTS
            .get(usize::try_from(words[0]).unwrap_or(usize::MAX))
            .ok_or(io::ErrorKind::InvalidData)?;
        Ok(Request {
            act,
            client: words[1],
            number: words[2],
            at: words[3],
            len: words[4],
        })
    }
}

fn receive(mut wire: &TcpStream, words: u64) -> io::Result<Vec<u64>> {
    let mut bytes = vec![0; bytes(words) / SECTOR * 8];
    wire.read_exact(&mut bytes)?;
    Ok(bytes
        .as_chunks()
        .0
        .iter()
        .map(|word| u64::from_be_bytes(*word))
        .collect())
}

fn bytes(sectors: u64) -> usize {
    usize::try_from(sectors).expect("small") * SECTOR
}

/// An aligned buffer for direct I/O.
struct Buffer(Vec<u8>, usize);

impl Buffer {
    fn new(length: usize) -> Buffer {
        let room = vec![0; length + 4096];
        let begin = room.as_ptr().align_offset(4096);
        Buffer(room, begin)
    }

    fn bytes(&mut self) -> &mut [u8] {
        let end = self.0.len() - 4096 + self.1;
        &mut self.0[self.1..end]
    }
}

/// What write `number` leaves in a sector; 0 leaves zeros.
fn content(number: u64, sector: u64) -> [u8; SECTOR] {
    let mut content = [0; SECTOR];
    if number != 0 {
        for (at, pair) in content.as_chunks_mut::<16>().0.iter_mut().enumerate() {
            pair[..8].copy_from_slice(&number.to_be_bytes());
            pair[8..].copy_from_slice(&(sector << 8 | at as u64).to_be_bytes());
        }
    }
    content
}

fn act(disk: &File, device: &str, request: Request) -> io::Result<Vec<u64>> {
    let Request {
        number, at, len, ..
    } = request;
    let (from, length) = (at * SECTOR as u64, len * SECTOR as u64);
    let mut buffer = Buffer::new(
        if matches!(request.act, Operation::Read | Operation::Write) {
            bytes(len)
        } else {
            0
        },
    );
    match request.act {
        Operation::Begin => {}
        Operation::Size => {
            return Ok(vec![
                io::Seek::seek(&mut &*disk, io::SeekFrom::End(0))? / SECTOR as u64,
            ]);
        }
        Operation::Read => {
            disk.read_exact_at(buffer.bytes(), from)?;
            let number = |(sector, found): (u64, &[u8; SECTOR])| {
                let number = u64::from_be_bytes(*found.first_chunk().expect("longer"));
                // A torn or misplaced sector matches no write.
                if *found == content(number, sector) {
                    number
                } else {
                    u64::MAX
                }
            };
            return Ok((at..)
                .zip(buffer.bytes().as_chunks().0)
                .map(number)
                .collect());
        }
        Operation::Write => {
            for (sector, place) in (at..).zip(buffer.bytes().as_chunks_mut().0) {
                *place = content(number, sector);
            }
            disk.write_all_at(buffer.bytes(), from)?;
        }
        Operation::Zero => {
            let zero = |how| {
                fallocate(
                    disk,
                    how | FallocateFlags::FALLOC_FL_KEEP_SIZE,
                    from.cast_signed(),
                    length.cast_signed(),
                )
            };
            match zero(FallocateFlags::FALLOC_FL_PUNCH_HOLE) {
                // Some devices, as NBD's on older kernels, take zeros only as they take data.
                Err(Errno::EOPNOTSUPP) => zero(FallocateFlags::FALLOC_FL_ZERO_RANGE)?,
                other => other?,
            }
        }
        Operation::Discard => {
            let place = [
                "-f".into(),
                "-o".into(),
                from.to_string(),
                "-l".into(),
                length.to_string(),
            ];
            if !Command::new("blkdiscard")
                .args(place)
                .arg(device)
                .stderr(Stdio::null())
                .status()?
                .success()
            {
                return Err(io::Error::other("blkdiscard failed"));
            }
        }
        Operation::Flush => disk.sync_all()?,
    }
    Ok(vec![0])
}

fn answer(wire: &TcpStream, device: &str, turns: &[Mutex<u64>]) -> io::Result<()> {
    wire.set_nodelay(true)?;
    let direct = |write: bool| {
        OpenOptions::new()
            .read(true)
            .write(write)
            .custom_flags(OFlag::O_DIRECT.bits())
            .open(device)
    };
    let (mut disk, mut incarnation_id) = (direct(false)?, 0);
    loop {
        let request = Request::receive(wire)?;
        // Serialise each client's requests, including those from a closed connection.
        let turn = turns
            .get(usize::try_from(request.client).unwrap_or(usize::MAX))
            .ok_or(io::ErrorKind::InvalidData)?;
        let mut newest = turn.lock().expect("not poisoned");
        if request.act == Operation::Begin {
            incarnation_id = request.number;
            if request.client > 0 {
                disk = direct(true)?;
            }
        }
        if incarnation_id < *newest {
            return Ok(());
        }
        *newest = incarnation_id;
        let response = act(&disk, device, request)?;
        drop(newest);
        let mut wire = wire;
        wire.write_all(
            &response
                .into_iter()
                .flat_map(u64::to_be_bytes)
                .collect::<Vec<_>>(),
        )?;
    }
}

fn serve(device: &str, port: u16) -> io::Result<()> {
    let listener = TcpListener::bind(("::", port))?;
    let turns: Arc<Vec<Mutex<u64>>> = Arc::new((0..=CLIENTS).map(|_| Mutex::default()).collect());
    File::open(device)?;
    sd_notify::notify(&[sd_notify::NotifyState::Ready])?;
    for wire in listener.incoming() {
        let (wire, device, turns) = (wire?, device.to_owned(), turns.clone());
        thread::spawn(move || match answer(&wire, &device, &turns) {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
                eprintln!("lab-blocks: {error}")
            }
            _ => {}
        });
    }
    Ok(())
}

/// A client's connection to the primary.
struct Connection<'a> {
    target: &'a str,
    client: u64,
    generation: u64,
    wire: Option<TcpStream>,
}

impl Connection<'_> {
    fn new(target: &str, client: u64) -> Connection<'_> {
        // Later runs of the same client use higher generations.
        let generation = std::time::UNIX_EPOCH
            .elapsed()
            .map_or(0, |since| since.as_secs())
            << 20;
        Connection {
            target,
            client,
            generation,
            wire: None,
        }
    }

    fn connect(&mut self) -> io::Result<TcpStream> {
        let address = std::net::ToSocketAddrs::to_socket_addrs(self.target)?
            .next()
            .ok_or(io::ErrorKind::NotFound)?;
        let wire = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
        wire.set_nodelay(true)?;
        wire.set_read_timeout(Some(TIMEOUT))?;
        self.generation += 1;
        Request {
            act: Operation::Begin,
            client: self.client,
            number: self.generation,
            at: 0,
            len: 0,
        }
        .send(&wire)?;
        receive(&wire, 1)?;
        Ok(wire)
    }

    /// Waits for a connection: nothing that was asked for before is in flight then.
    fn begin(&mut self) -> io::Result<&TcpStream> {
        let began = Instant::now();
        while self.wire.is_none() {
            match self.connect() {
                Ok(wire) => self.wire = Some(wire),
                Err(error) if began.elapsed() > OUTAGE => return Err(error),
                Err(_) => thread::sleep(Duration::from_millis(100)),
            }
        }
        Ok(self.wire.as_ref().expect("just made"))
    }

    /// Sends a request. Returns `None` if its outcome is unknown.
    fn ask(
        &mut self,
        act: Operation,
        number: u64,
        place: &Range<u64>,
    ) -> io::Result<Option<Vec<u64>>> {
        let (client, at, len) = (self.client, place.start, place.end - place.start);
        let wire = self.begin()?;
        let response = Request {
            act,
            client,
            number,
            at,
            len,
        }
        .send(wire);
        let response =
            response.and_then(|()| receive(wire, if act == Operation::Read { len } else { 1 }));
        if response.is_err() {
            self.wire = None;
            self.begin()?;
        }
        Ok(response.ok())
    }
}

/// The values that each sector may hold.
struct ExpectedContent {
    sectors: Vec<Vec<u64>>,
    number: u64,
    /// The range written in this run, so that older data is at rest during a fault.
    part: Range<u64>,
    busy: Vec<Range<u64>>,
    /// How many there were of each act, and how many of all had no answer.
    done: [u64; ACTS.len()],
    doubts: u64,
}

impl ExpectedContent {
    fn load(target: &str, file: &str) -> io::Result<ExpectedContent> {
        let sectors: Vec<Vec<u64>> = match std::fs::read_to_string(file) {
            Ok(text) => text
                .lines()
                .map(|line| {
                    line.split(' ')
                        .filter_map(|word| word.parse().ok())
                        .collect()
                })
                .collect(),
            Err(_) => {
                let size = Connection::new(target, 0)
                    .ask(Operation::Size, 0, &(0..0))?
                    .ok_or(io::ErrorKind::NotConnected)?;
                vec![vec![0]; usize::try_from(size[0]).expect("small")]
            }
        };
        let number = sectors.iter().flatten().max().copied().unwrap_or(0);
        let part = 0..sectors.len() as u64;
        Ok(ExpectedContent {
            sectors,
            number,
            part,
            busy: Vec::new(),
            done: [0; ACTS.len()],
            doubts: 0,
        })
    }

    fn save(&self, file: &str) -> io::Result<()> {
        let line = |numbers: &Vec<u64>| {
            numbers
                .iter()
                .map(u64::to_string)
                .collect::<Vec<_>>()
                .join(" ")
                + "\n"
        };
        std::fs::write(file, self.sectors.iter().map(line).collect::<String>())
    }

    /// Picks a request that does not overlap any in-flight request.
    fn choose(&mut self, rng: &mut Rng) -> (Operation, u64, Range<u64>) {
        loop {
            let act = ACTS[[2, 2, 2, 3, 3, 3, 3, 3, 3, 4, 5, 6]
                [usize::try_from(rng.below(12)).expect("small")]];
            let most = if rng.one_in(4) { MAX_SECTORS } else { 24 };
            let (part, len) = (&self.part, 1 + rng.below(most));
            // Whole pages are as frequent as parts of them.
            let grain = if rng.one_in(2) { 8 } else { 1 };
            let at = (part.start + rng.below(part.end - part.start - len)) / grain * grain;
            let place = if act == Operation::Flush {
                0..0
            } else {
                at..(at + len.next_multiple_of(grain)).min(part.end)
            };
            if self
                .busy
                .iter()
                .all(|other| other.end <= place.start || place.end <= other.start)
            {
                self.number += 1;
                self.busy.push(place.clone());
                return (act, self.number, place);
            }
        }
    }

    fn learn(
        &mut self,
        act: Operation,
        number: u64,
        place: &Range<u64>,
        response: Option<&[u64]>,
    ) -> io::Result<()> {
        let written = if act == Operation::Write { number } else { 0 };
        for (nth, sector) in place.clone().enumerate() {
            let known = &mut self.sectors[usize::try_from(sector).expect("small")];
            match (act, response) {
                (Operation::Flush, _) | (Operation::Read, None) => {}
                (Operation::Read, Some(found)) if known.contains(&found[nth]) => {
                    *known = vec![found[nth]]
                }
                (Operation::Read, Some(found)) => {
                    let found = if found[nth] == u64::MAX {
                        "what nobody wrote there".into()
                    } else {
                        format!("write {}", found[nth])
                    };
                    return Err(io::Error::other(format!(
                        "sector {sector} holds {found}, and must have one of {known:?}"
                    )));
                }
                (_, Some(_)) => *known = vec![written],
                (_, None) => known.push(written),
            }
        }
        self.done[act as usize] += 1;
        self.doubts += u64::from(response.is_none());
        self.busy.retain(|other| other != place);
        Ok(())
    }
}

fn ask(target: &str, file: &str, seed: u64) -> io::Result<()> {
    let mut signals = nix::sys::signal::SigSet::empty();
    signals.add(nix::sys::signal::SIGTERM);
    signals.thread_block()?;
    let mut known = ExpectedContent::load(target, file)?;
    let eighth = known.sectors.len() as u64 / 8;
    known.part = (seed % 8 * eighth)..(seed % 8 * eighth + eighth);
    let (known, ended) = (Mutex::new(known), AtomicBool::new(false));
    sd_notify::notify(&[sd_notify::NotifyState::Ready])?;
    let client = |client: u64| -> io::Result<()> {
        let (mut way, mut rng) = (
            Connection::new(target, client),
            Rng::new(seed << 8 | client),
        );
        while !ended.load(SeqCst) {
            let (act, number, place) = known.lock().expect("not poisoned").choose(&mut rng);
            let response = way.ask(act, number, &place)?;
            known
                .lock()
                .expect("not poisoned")
                .learn(act, number, &place, response.as_deref())?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        for number in 1..=CLIENTS {
            let client = &client;
            scope.spawn(move || {
                if let Err(error) = client(number) {
                    eprintln!("lab-blocks: {error}");
                    std::process::exit(1); // preserve the disk's state
                }
            });
        }
        let waited = signals.wait();
        ended.store(true, SeqCst);
        waited
    })?;
    let known = known.into_inner().expect("not poisoned");
    let [_, _, reads, writes, zeros, discards, flushes] = known.done;
    println!(
        "{writes} writes, {} discards, {flushes} flushes, {reads} reads, {} without an answer",
        zeros + discards,
        known.doubts
    );
    known.save(file)
}

fn check(target: &str, file: &str) -> io::Result<()> {
    let (mut known, mut way) = (
        ExpectedContent::load(target, file)?,
        Connection::new(target, 0),
    );
    let all = known.sectors.len() as u64;
    for at in (0..all).step_by(usize::try_from(MAX_SECTORS).expect("small")) {
        let place = at..(at + MAX_SECTORS).min(all);
        let response = way
            .ask(Operation::Read, 0, &place)?
            .ok_or(io::ErrorKind::NotConnected)?;
        known.learn(Operation::Read, 0, &place, Some(&response))?;
    }
    known.save(file)
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let number = |word: &str| {
        word.parse::<u64>()
            .map_err(|_| io::Error::other(format!("{word:?} is no number")))
    };
    let done = match args[..] {
        ["serve", device, port] => {
            number(port).and_then(|port| serve(device, u16::try_from(port).unwrap_or(0)))
        }
        ["ask", target, file, seed] => number(seed).and_then(|seed| ask(target, file, seed)),
        ["check", target, file] => check(target, file),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(64);
        }
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("lab-blocks: {error}");
            ExitCode::FAILURE
        }
    }
}
