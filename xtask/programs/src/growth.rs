//! Checks that parsing time and memory grow linearly for large or invalid configurations, up to the size limit.

use anyhow::{Context, Result, ensure};
use hotspare_config::{Config, limits};
use nix::time::{ClockId, clock_gettime};
use std::process::Command;
use std::time::Duration;

const SIZES: [usize; 3] = [5 << 10, 50 << 10, limits::FILE];
/// Measured times are uneven; a square would show as a hundred.
const GROWTH: f64 = 40.0;

/// A name, what stands before, what is repeated (`N` becomes its number), and what comes after.
const INPUTS: [(&str, &str, &str, &str); 15] = [
    (
        "comments",
        HEAD,
        "// the quick brown fox jumps over the lazy dog\n",
        GROUP,
    ),
    (
        "groups",
        HEAD,
        "group \"gN\" { candidates \"alpha\"; unit \"uN.service\"; }\n",
        "",
    ),
    (
        "addresses",
        HEAD,
        "group \"gN\" { candidates \"alpha\"; address \"10.0.0.9/24\" interface=\"eth0\"; }\n",
        "",
    ),
    ("unknown words", HEAD, "unitt \"nginx.service\"\n", GROUP),
    (
        "wrong values",
        HEAD,
        "node \"-N\" key=\"x\" { link \"y\"; }\n",
        GROUP,
    ),
    (
        "wrong quotes",
        HEAD,
        "group “gN” { unit “a\u{200b}” }\n",
        GROUP,
    ),
    (
        "a log",
        "",
        "Dec 18 23:54:15 alpha systemd[1]: Started \"nginx.service\" - A {web} server N.\n",
        "",
    ),
    (
        "one line of JSON",
        "{\"cluster\": [",
        "{\"name\": \"alpha\", \"links\": [\"192.0.2.1\"]}, ",
        "]}",
    ),
    ("one line of words", "", "alpha “beta” 'gamma' ", ""),
    ("braces", HEAD, "a { ", ""),
    ("brackets", HEAD, "(", ""),
    ("JavaScript", "{\"cluster\": \"", "\\u00e4", "\"}"),
    (
        "backslashes",
        "cluster \"",
        "\\a\\c\\d\\e\\g\\h\\i\\j\\k\\l\\m\\o\\p\\q\\v\\w\\x\\y\\z",
        "\"\n",
    ),
    (
        "options",
        "node \"a\" { fence \"agent\" \"fence_x\" {\n",
        "option \"oN\" \"1\"\n",
        "} }\n",
    ),
    (
        "backings",
        "group \"a\" { volume \"b\" {\n",
        "backing \"/dev/N\"\n",
        "} }\n",
    ),
];
const HEAD: &str = "cluster \"demo\"\nnode \"alpha\" key=\"k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=\" { link \"192.0.2.1\"; }\n";
const GROUP: &str = "group \"default\" { candidates \"alpha\"; unit \"nginx.service\"; }\n";

fn text(size: usize, before: &str, line: &str, after: &str) -> String {
    let mut text = before.to_owned();
    let mut number = 0;
    while text.len() + line.len() + after.len() + 8 < size {
        text.push_str(&line.replace('N', &number.to_string()));
        number += 1;
    }
    text + after
}

/// Returns this thread's CPU time, which excludes other load.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)
        .expect("the kernel has this clock")
        .into()
}

/// Returns the fastest of three runs.
fn time(text: &str) -> (Duration, usize) {
    let once = || {
        let began = cpu_time();
        let output = Config::parse("cluster.kdl", text)
            .map_or_else(|problems| problems.render(false).len(), |_| 0);
        (cpu_time() - began, output)
    };
    (0..3).map(|_| once()).min().expect("three")
}

/// The most memory that this process has had, in KiB.
fn peak() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .context("the kernel reports no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse()?)
}

/// Prints what one file costs: milliseconds, KiB, and the size of the diagnostics.
fn measure(input: &str, size: usize) -> Result<()> {
    let &(_, before, line, after) = INPUTS
        .iter()
        .find(|(name, ..)| *name == input)
        .context("no such input")?;
    time(&text(512, before, line, after)); // the program's own pages are not the file's
    let idle = peak()?;
    let (took, output) = time(&text(size, before, line, after));
    println!(
        "{} {} {output}",
        took.as_secs_f64() * 1e3,
        peak()?.saturating_sub(idle)
    );
    Ok(())
}

/// In a process of its own: memory that an earlier file has left would be used again, and not counted.
fn cost(input: &str, size: usize) -> Result<Vec<f64>> {
    let done = Command::new(std::env::current_exe()?)
        .args(["growth", input, &size.to_string()])
        .output()?;
    ensure!(
        done.status.success(),
        "{input}, {size} bytes: {}",
        String::from_utf8_lossy(&done.stderr)
    );
    Ok(String::from_utf8(done.stdout)?
        .split_whitespace()
        .map(str::parse)
        .collect::<Result<_, _>>()?)
}

pub fn run() -> Result<()> {
    if let [_, _, input, size] = std::env::args().collect::<Vec<_>>().as_slice() {
        return measure(input, size.parse()?);
    }
    println!(
        "{:20}{}  output bytes",
        "a file of",
        SIZES.map(|size| format!("{:>18} KiB", size >> 10)).concat()
    );
    let mut steep = Vec::new();
    for (name, ..) in INPUTS {
        let found = SIZES
            .iter()
            .map(|size| cost(name, *size))
            .collect::<Result<Vec<_>>>()?;
        let cells: String = found
            .iter()
            .map(|cost| format!("{:>8.2} ms{:>7} KiB", cost[0], cost[1]))
            .collect();
        println!("{name:20}{cells}  {}", found[2][2]);
        let grows = |what: usize, noise: f64| found[2][what] > GROWTH * found[1][what].max(noise);
        if grows(0, 0.125) || grows(1, 256.0) {
            steep.push(name);
        }
    }
    ensure!(
        steep.is_empty(),
        "grows faster than the file: {}",
        steep.join(", ")
    );
    Ok(())
}
