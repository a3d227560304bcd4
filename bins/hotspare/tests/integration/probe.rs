//! Black-box tests of the check types and exit statuses of hotspare-probe.

use assert_cmd::Command;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

fn probe(arguments: &[&str]) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_hotspare-probe"))
        .args(arguments)
        .timeout(Duration::from_secs(20))
        .output();
    let output = output.unwrap();
    (
        output.status.code().unwrap_or(-1),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

/// Starts a server that replies to each connection with the next of `answers`, then exits.
fn server(answers: &'static [&'static str]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            let _ = stream.read(&mut [0; 1024]);
            let text = format!(
                "HTTP/1.1 {answer}\r\nContent-Length: 0\r\nConnection: close\r\nLocation: /x\r\n\r\n"
            );
            stream.write_all(text.as_bytes()).unwrap();
        }
    });
    address
}

#[test]
fn http_accepts_status_200_to_399() {
    for (answer, code) in [
        ("200 OK", 0),
        ("302 Found", 0),
        ("404 Not Found", 1),
        ("503 Busy", 1),
    ] {
        let url = format!("http://{}/health", server(Box::leak(Box::new([answer]))));
        let (status, text) = probe(&["--once", "http", &url]);
        assert_eq!(status, code, "{answer}: {text}");
    }
    let (status, text) = probe(&["--once", "http", "ftp://127.0.0.1/"]);
    assert_eq!(status, 64);
    assert!(text.contains("http:// or https://"), "{text}");
}

#[test]
fn tcp_requires_a_listener() {
    // No other test uses this address, so none can take the port once it is closed.
    let listener = TcpListener::bind("127.77.1.2:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    assert_eq!(probe(&["--once", "tcp", &address]).0, 0);
    drop(listener);
    let (status, text) = probe(&["--once", "tcp", &address]);
    assert_eq!(status, 1);
    assert!(text.contains("refused"), "{text}");
}

#[test]
fn exec_requires_status_0_within_the_timeout() {
    assert_eq!(probe(&["--once", "exec", "/bin/sh", "-c", "exit 0"]).0, 0);
    let (status, text) = probe(&["--once", "exec", "/bin/sh", "-c", "exit 3"]);
    assert!(status == 1 && text.contains("exit status: 3"), "{text}");
    let began = Instant::now();
    let (status, text) = probe(&[
        "--once",
        "--timeout",
        "200ms",
        "exec",
        "/bin/sh",
        "-c",
        "sleep 60 & sleep 60",
    ]);
    assert!(
        status == 1 && text.contains("timed out after 200 ms"),
        "{text}"
    );
    assert!(began.elapsed() < Duration::from_secs(10));
    let (status, text) = probe(&["--once", "exec", "/no/such/program"]);
    assert!(
        status == 1 && text.contains("cannot run the program"),
        "{text}"
    );
}

#[test]
fn exits_with_the_reason_after_consecutive_failures() {
    let directory = tempfile::tempdir().unwrap();
    let count = directory.path().join("count");
    // Succeeds twice, fails once, succeeds once, then always fails.
    let script = format!(
        "echo >> {0}; n=$(wc -l < {0}); echo run $n >&2; test $n -le 2 -o $n -eq 4",
        count.display()
    );
    let (status, text) = probe(&[
        "--interval",
        "10ms",
        "--rise",
        "2",
        "--fall",
        "3",
        "exec",
        "/bin/sh",
        "-c",
        &script,
    ]);
    assert_eq!(status, 1, "{text}");
    assert!(text.contains("failed 3 times in a row"), "{text}");
    let shown = Vec::from_iter(text.lines().filter_map(|it| it.strip_prefix("run ")));
    assert_eq!(shown, ["1", "4", "6", "7"], "only after a failure");
    assert_eq!(
        std::fs::read_to_string(&count).unwrap().lines().count(),
        7,
        "{text}"
    );
}

#[test]
fn invalid_arguments_are_usage_errors() {
    for arguments in [
        &["tcp", "localhost"][..],
        &["--rise", "0", "tcp", "127.0.0.1:1"],
        &["--interval", "5", "tcp", "127.0.0.1:1"],
        &[],
    ] {
        assert_eq!(probe(arguments).0, 64, "{arguments:?}");
    }
}
