//! `hotspare-sim` runs seeds and prints statistics, or traces one seed. `--faults` disables rules one at a time.

use hotspare_sim::drill::{Search, drill};
use hotspare_sim::{Profile, Stats, profile, run, seeded::Seeded};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const USAGE: &str = "hotspare-sim [--seed N] [--record N] [--profile NAME] [--seconds N] [--from SEED] [--threads N] [--faults [NAME] [--table FILE]]

  --seed N       prints the trace of one seed, in every profile or in the named one
  --record N     prints the protocol steps of seed N in the named profile, for `make proof`
  --profile NAME selects one profile; `outcomes` selects all that judge only outcomes
  --seconds N    runs seeds of all profiles in turn for N seconds (default 10)
  --from SEED    sets the first seed (default 1)
  --threads N    sets the number of threads (default 2)
  --faults NAME  disables one rule, or each in turn, and searches for a seed that detects it; with --seed,
                 prints the trace of that seed without the rule; --profile and --from direct the search
  --table FILE   writes the results as a Markdown table";

#[derive(Default)]
struct Args {
    record: Option<u64>,
    seed: Option<u64>,
    from: u64,
    seconds: u64,
    threads: u64,
    profile: Option<String>,
    faults: Option<String>,
    table: Option<String>,
}

fn parse() -> Result<Args, String> {
    let mut all = Args {
        from: 1,
        seconds: 10,
        threads: 2,
        ..Args::default()
    };
    let mut args = std::env::args().skip(1).peekable();
    while let Some(arg) = args.next() {
        if arg == "--faults" {
            all.faults = Some(
                args.next_if(|name| !name.starts_with("--"))
                    .unwrap_or_default(),
            );
            continue;
        }
        let value = args.next().ok_or_else(|| format!("{arg} needs a value"))?;
        let number = || {
            value
                .parse::<u64>()
                .map_err(|_| format!("{arg}: {value:?} is not a number"))
        };
        match arg.as_str() {
            "--seed" => all.seed = Some(number()?),
            "--record" => all.record = Some(number()?),
            "--from" => all.from = number()?,
            "--seconds" => all.seconds = number()?,
            "--threads" => all.threads = number()?.clamp(1, 64),
            "--profile" => all.profile = Some(value),
            "--table" => all.table = Some(value),
            other => return Err(format!("unknown argument {other:?}")),
        }
    }
    Ok(all)
}

fn main() -> ExitCode {
    let args = match parse() {
        Ok(args) => args,
        Err(wrong) => {
            eprintln!("hotspare-sim: {wrong}\n\n{USAGE}");
            return ExitCode::from(64);
        }
    };
    let known = [profile::all(), profile::outcomes()].concat();
    let wanted = |profile: &&Profile| match args.profile.as_deref() {
        None => profile.scenario.is_none(),
        Some("outcomes") => profile.scenario.is_some(),
        Some(name) => name == profile.name,
    };
    let profiles: Vec<Profile> = known.iter().filter(wanted).cloned().collect();
    if profiles.is_empty() {
        let names: Vec<_> = known.iter().map(|profile| profile.name).collect();
        eprintln!(
            "hotspare-sim: no such profile; there are: {}",
            names.join(", ")
        );
        return ExitCode::from(64);
    }
    if let Some(seed) = args.record {
        println!("{}", run::record(&profiles[0], seed).join("\n"));
        return ExitCode::SUCCESS;
    }
    std::panic::set_hook(Box::new(|_| {}));
    match (&args.faults, args.seed) {
        (Some(name), Some(seed)) => {
            let all = hotspare_sim::seeded::all();
            Seeded::enforce(
                all.iter()
                    .map(|(fault, ..)| *fault)
                    .find(|fault| fault.name() == *name),
            );
            print_trace(&profiles, seed)
        }
        (Some(name), None) => {
            let search = Search {
                profiles: args.profile.is_some().then_some(&profiles),
                first_seed: args.from,
            };
            drill(name, search, args.table.as_deref())
        }
        (None, Some(seed)) => print_trace(&profiles, seed),
        (None, None) => explore(&profiles, &args),
    }
}

fn print_trace(profiles: &[Profile], seed: u64) -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for profile in profiles {
        println!("profile {}, seed {seed}", profile.name);
        let outcome = run(profile, seed, true);
        for line in &outcome.trace {
            println!("{line}");
        }
        match outcome.broken {
            Some(broken) => {
                println!("BROKEN: {broken}");
                code = ExitCode::FAILURE;
            }
            None => println!("all invariants hold: {:?}", outcome.stats),
        }
    }
    code
}

fn explore(profiles: &[Profile], args: &Args) -> ExitCode {
    Seeded::enforce(None);
    let (mut all, mut broken_in_all, started) = (Stats::default(), 0, Instant::now());
    for profile in profiles {
        let began = Instant::now();
        let next = AtomicU64::new(args.from);
        let budget =
            Duration::from_secs(args.seconds) / u32::try_from(profiles.len()).expect("few");
        let work = || {
            let mut total = Stats::default();
            let mut broken = 0_u64;
            while began.elapsed() < budget {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                let outcome = run(profile, seed, false);
                total.add(&outcome.stats);
                if let Some(text) = outcome.broken {
                    broken += 1;
                    println!("BROKEN profile {} seed {seed}: {text}", profile.name);
                }
            }
            (total, broken)
        };
        let mut total = Stats::default();
        let mut broken = 0;
        std::thread::scope(|scope| {
            let workers: Vec<_> = (0..args.threads).map(|_| scope.spawn(work)).collect();
            for worker in workers {
                let (stats, count) = worker.join().expect("a run catches its own panics");
                total.add(&stats);
                broken += count;
            }
        });
        println!(
            "{:<22} {total} broken {broken} in {:.0} s",
            profile.name,
            began.elapsed().as_secs_f64()
        );
        all.add(&total);
        broken_in_all += broken;
    }
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{:<22} {all} broken {broken_in_all} in {seconds:.0} s on {} threads",
        "all", args.threads
    );
    if broken_in_all == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
