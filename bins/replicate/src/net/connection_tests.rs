use super::*;
use crate::net::nbd::testing::request;
use hotspare_backing::buffer::Buffer;
use hotspare_core::rng::Rng;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{ForkResult, Pid, fork};
use std::io::{Read, Write};
use std::time::Duration;

fn pattern(handle: u64, length: u64) -> Vec<u8> {
    (0..length)
        .map(|at| (at / 3 + handle).to_le_bytes()[0])
        .collect()
}

fn shared(bytes: &[u8]) -> Vec<Shared> {
    vec![Shared::new(Buffer::from(bytes))]
}

#[test]
fn successor_gets_only_unanswered_requests_and_sends_the_rest() {
    let ((mut client, ours), log) = (UnixStream::pair().unwrap(), request_log::create().unwrap());
    let mut first = Connection::resume(ours.try_clone().unwrap(), &log).unwrap();
    let all = [
        request(1, 1, 0, 3, b"one"),
        request(1, 2, 0, 3, b"two"),
        request(1, 3, 0, 5, b"three"),
    ]
    .concat();
    client.write_all(&all[..all.len() - 2]).unwrap();
    let ids = [(); 2].map(|()| first.next(true).unwrap().unwrap().id);
    assert!(first.next(true).unwrap().is_none());
    first.answer(ids[1], 0, Vec::new());
    drop(first);
    client.write_all(&all[all.len() - 2..]).unwrap();
    let mut second = Connection::resume(ours, &log).unwrap();
    assert_eq!(
        second.next(false).unwrap().unwrap().payload,
        b"one",
        "a started request needs no room"
    );
    assert!(second.next(false).unwrap().is_none());
    assert_eq!(second.next(true).unwrap().unwrap().payload, b"three");
    second.flush().unwrap();
    assert_eq!(nbd::read_array(&mut client).unwrap(), nbd::answer(2, 0));
}

#[test]
fn slow_request_does_not_make_the_log_grow() {
    let ((mut client, ours), log) = (UnixStream::pair().unwrap(), request_log::create().unwrap());
    let mut connection = Connection::resume(ours.try_clone().unwrap(), &log).unwrap();
    for handle in 0..1000 {
        client
            .write_all(&request(1, handle, 0, 4096, &pattern(handle, 4096)))
            .unwrap();
        let id = connection.next(true).unwrap().unwrap().id;
        assert!(
            connection.next(true).unwrap().is_none()
                && connection.log.positions().received < SMALL_AREA
        );
        if handle != 1 {
            connection.answer(id, 0, Vec::new());
        }
    }
    drop(connection);
    let mut connection = Connection::resume(ours, &log).unwrap();
    assert_eq!(
        connection.next(true).unwrap().unwrap().payload,
        pattern(1, 4096)
    );
    assert!(connection.next(true).unwrap().is_none());
}

#[test]
fn failing_covers_started_and_unread_requests() {
    let (mut client, ours) = UnixStream::pair().unwrap();
    let mut connection = Connection::resume(ours, &request_log::create().unwrap()).unwrap();
    client.write_all(&request(1, 1, 0, 3, b"one")).unwrap();
    assert!(connection.next(true).unwrap().is_some() && connection.next(true).unwrap().is_none());
    client.write_all(&request(0, 2, 0, 512, &[])).unwrap();
    connection.fail_all();
    for handle in [1, 2] {
        assert_eq!(
            nbd::read_array(&mut client).unwrap(),
            nbd::answer(handle, nbd::FAILED)
        );
    }
}

#[test]
fn client_cannot_forge_the_mark() {
    let (mut client, ours) = UnixStream::pair().unwrap();
    let mut forged = request(0, 1, 0, 512, &[]);
    forged[0] = ANSWERED;
    client.write_all(&forged).unwrap();
    assert_eq!(
        Connection::new(ours)
            .unwrap()
            .next(true)
            .err()
            .unwrap()
            .kind(),
        io::ErrorKind::InvalidData
    );
}

/// Forks a server that answers in random order. It returns a pattern for reads and fails writes that lack one.
#[allow(unsafe_code)]
fn fork_server(socket: &UnixStream, log: &File, seed: u64) -> Pid {
    // SAFETY: the child takes no lock except malloc's, which is safe after a fork, and never returns.
    if let ForkResult::Parent { child } = unsafe { fork() }.unwrap() {
        return child;
    }
    let (mut connection, mut rng) = (
        Connection::resume(socket.try_clone().unwrap(), log).unwrap(),
        Rng::new(seed),
    );
    let mut held = Vec::new();
    loop {
        while let Ok(Some(Incoming {
            id,
            header,
            payload,
            ..
        })) = connection.next(held.len() < 8)
        {
            let expected = pattern(header.handle, header.range.len);
            let data = if payload.is_empty() {
                shared(&expected)
            } else {
                Vec::new()
            };
            held.push((
                id,
                u32::from(!payload.is_empty() && payload != expected),
                data,
            ));
        }
        if !held.is_empty() {
            let (id, error, data) =
                held.swap_remove(usize::try_from(rng.below(held.len() as u64)).unwrap());
            connection.answer(id, error, data);
        }
        let _ = connection.flush();
        std::thread::yield_now();
    }
}

#[test]
fn every_request_is_answered_once_however_often_the_server_is_killed() {
    const REQUESTS: u64 = 2000;
    let length =
        |handle: u64| [1, 512, 4096, 9, 4096, 70_000, 33][handle as usize % 7] + handle % 5;
    let ((mut client, ours), log) = (UnixStream::pair().unwrap(), request_log::create().unwrap());
    let mut sender = client.try_clone().unwrap();
    client
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let (progress, replies) = std::sync::mpsc::channel();
    let reader = std::thread::spawn(move || {
        let mut answered = std::collections::BTreeSet::new();
        while answered.len() < REQUESTS as usize {
            let head: [u8; 16] = nbd::read_array(&mut client).unwrap();
            let handle = u64::from_be_bytes(*head.last_chunk().unwrap());
            assert!(
                head == nbd::answer(handle, 0) && answered.insert(handle),
                "{head:?}"
            );
            let mut data = vec![
                0;
                if handle % 2 == 0 {
                    length(handle) as usize
                } else {
                    0
                }
            ];
            client.read_exact(&mut data).unwrap();
            assert!(data == pattern(handle, data.len() as u64));
            progress.send(()).unwrap();
        }
    });
    std::thread::spawn(move || {
        for handle in 0..REQUESTS {
            let (kind, data) = if handle % 2 == 0 {
                (0, Vec::new())
            } else {
                (1, pattern(handle, length(handle)))
            };
            sender
                .write_all(&request(kind, handle, 0, length(handle) as u32, &data))
                .unwrap();
        }
    });
    let (mut rng, mut kills, mut running) = (Rng::new(1), 0, true);
    while running {
        let server = fork_server(&ours, &log, kills);
        replies.try_iter().for_each(drop);
        running = (0..=rng.below(10)).all(|_| replies.recv().is_ok());
        kill(server, Signal::SIGKILL).unwrap();
        nix::sys::wait::waitpid(server, None).unwrap();
        kills += 1;
    }
    reader.join().unwrap();
    assert!(kills > 1, "the server was never replaced");
}
