//! Reads the file in which keepalived describes its parsed configuration, after all macros and conditions.

use hotspare_remote_protocol::adoption::{Instance, Keepalived, Tracker, VirtualRoute};

/// A line, and the lines that are indented below it.
#[derive(Clone, Copy)]
struct Block<'a>(&'a [&'a str]);

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

impl<'a> Block<'a> {
    fn text(self) -> &'a str {
        self.0[0].trim()
    }

    /// Returns the blocks at any depth whose line starts with `prefix`, each with the rest of that line.
    fn all(self, prefix: &'a str) -> impl Iterator<Item = (&'a str, Block<'a>)> {
        self.0.iter().enumerate().filter_map(move |(index, line)| {
            let rest = line.trim().strip_prefix(prefix)?;
            let below = self.0[index + 1..].iter();
            let length = below
                .take_while(|it| indentation(it) > indentation(line))
                .count();
            Some((rest, Block(&self.0[index..=index + length])))
        })
    }

    fn value(self, prefix: &'a str) -> &'a str {
        self.all(prefix).next().map_or("", |(rest, _)| rest)
    }

    fn number(self, prefix: &'a str) -> f64 {
        let word = self.value(prefix).split([' ', 's']).next(); // "3 sec" or "0.5s"
        word.and_then(|it| it.parse().ok()).unwrap_or_default()
    }

    /// Returns the lines below the headings that start with `prefix`.
    fn items(self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let lists = self.all(prefix);
        lists.flat_map(|(_, list)| list.0[1..].iter().map(|it| it.trim()))
    }

    fn named(self, prefix: &'a str, name: &str) -> Option<Block<'a>> {
        let mut all = self.all(prefix);
        let found = all.find(|(rest, _)| rest.split(',').next() == Some(name));
        found.map(|(_, block)| block)
    }
}

/// Returns the word that follows `key`.
fn after<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split(' ').skip_while(|it| *it != key).nth(1)
}

/// Returns the name of an interface that is shown as `eth1.7@eth1`.
fn without_parent(interface: &str) -> &str {
    interface
        .split_once('@')
        .map_or(interface, |(name, _)| name)
}

/// Parses a command such as `'/bin/a' 'b c'`, which runs with `ids` such as `0:0`.
fn command(text: &str, ids: &str) -> Vec<String> {
    let text = text.split_once("params = ").map_or(text, |(_, rest)| rest);
    let mut words = Vec::new();
    if let Some((uid, gid)) = ids.split_once(':').filter(|(uid, _)| *uid != "0") {
        words.extend([
            "/usr/bin/setpriv",
            "--reuid",
            uid,
            "--regid",
            gid,
            "--clear-groups",
        ]);
    }
    match text.strip_circumfix('\'', '\'') {
        Some(quoted) => words.extend(quoted.split("' '")),
        None => words.extend(["/bin/sh", "-c", text]), // a redirection such as `</dev/tcp/127.0.0.1/22`
    }
    words.into_iter().map(String::from).collect()
}

fn notify_script(owner: Block, state: &str) -> Option<Vec<String>> {
    let mut lines = owner.0.iter();
    let line = lines.find_map(|it| {
        it.trim()
            .strip_prefix(state)?
            .strip_prefix(" state transition script = ")
    })?;
    let (text, ids) = line.rsplit_once(", uid:gid ")?;
    Some(command(text, ids))
}

/// Adds the notify scripts and trackers of an instance, or of its sync group.
fn add_hooks(
    dump: Block,
    owner: Block,
    arguments: [&str; 2],
    instance: &mut Instance,
    found: &mut Keepalived,
) {
    let notes = &mut found.notes;
    let priority = instance.priority.to_string();
    for (state, list) in [
        ("Master", &mut instance.on_master),
        ("Backup", &mut instance.on_backup),
    ] {
        list.extend(notify_script(owner, state));
        let [kind, name] = arguments;
        let arguments = [kind, name, &state.to_uppercase(), &priority].map(String::from);
        list.extend(notify_script(owner, "Generic").map(|it| [it, arguments.into()].concat()));
    }
    for (state, keyword) in [("Fault", "notify_fault"), ("Stop", "notify_stop")] {
        if notify_script(owner, state).is_some_and(|it| !instance.on_backup.contains(&it)) {
            notes.push(format!("{keyword} is not carried over; a node that gives up the address runs the backup script"));
        }
    }

    if notify_script(owner, "Generic").is_some() {
        notes.push("the notify script will get BACKUP where it got FAULT or STOP".into());
    }

    for (heading, list) in owner.all("Tracked ") {
        for item in list.0[1..].iter().map(|it| it.trim()) {
            match tracker(dump, heading, item, notes) {
                Some(tracker) => instance.trackers.push(tracker),
                None => found.obstacles.push(format!(
                    "the tracked item \"{item}\" has no equivalent; track a script instead, and reload keepalived"
                )),
            }
        }
    }
}

/// Translates an `item` such as `app weight 0 reverse`, from the list with this `heading`.
fn tracker(dump: Block, heading: &str, item: &str, notes: &mut Vec<String>) -> Option<Tracker> {
    let name = item.split([' ', ',']).next()?;
    let mut kinds = ["script", "process", "file", "interface"].into_iter();
    let kind = kinds.find(|it| heading.starts_with(it))?;
    let mut tracker = Tracker::new(&format!("{kind} {name}"), carrier_check(name));
    tracker.weight = after(item, "weight")?.parse().ok()?;
    let mut state = "";
    match kind {
        "script" => {
            let script = dump.named("VRRP Script = ", name)?;
            tracker.command = command(
                script.value("Command = "),
                script.value("Script uid:gid = "),
            );
            tracker.interval = script.number("Interval = ");
            tracker.timeout = Some(script.number("Timeout = "))
                .filter(|it| *it > 0.0)
                .unwrap_or(tracker.interval);
            (tracker.rise, tracker.fall) = (script.number("Rise = "), script.number("Fall = "));
            state = script.value("Status = ");
        }
        "process" => {
            let process = dump.named("VRRP Track process = ", name)?;
            tracker.command = process_check(process);
            tracker.rise += process.number("Fork delay = ").ceil();
            tracker.fall += process.number("Terminate delay = ").ceil();
            state = process.value("Have quorum = ");
        }
        "file" => {
            let path = dump.named("Track file = ", name)?.value("File = ");
            let test = if tracker.weight > 0 { "-ge" } else { "-eq" };
            let script = r#"value=$(cat "$0" 2>/dev/null); test "${value:-0}" $1 0"#;
            tracker.command = shell(script, &[path, test]);
            // The value is a factor of the weight, so it can outweigh any priority.
            tracker.weight = -255 * tracker.weight.signum().abs();
            notes.push(format!(
                "the value in the tracked file {name} becomes a check that passes or fails"
            ));
        }
        _ => {}
    }
    tracker.is_failing = matches!(state, "BAD" | "false");
    if item.ends_with(" reverse") {
        tracker.command = [shell(r#"! "$0" "$@""#, &[]), tracker.command].concat();
        tracker.is_failing = matches!(state, "GOOD" | "true");
    }
    Some(tracker)
}

fn shell(script: &str, words: &[&str]) -> Vec<String> {
    let all = ["/bin/sh", "-c", script]
        .into_iter()
        .chain(words.iter().copied());
    all.map(String::from).collect()
}

/// Returns a command that counts the processes which match a `vrrp_track_process`.
fn process_check(process: Block) -> Vec<String> {
    let line = [process.value("Process = "), process.value("Parameters = ")].join(" ");
    let mut pattern = String::new();
    for letter in line.trim_end().chars() {
        pattern.extend(r"\.[(){|*+?^$".contains(letter).then_some('\\'));
        pattern.push(letter);
    }
    let (option, pattern) = match process.all("Param match").next() {
        _ if process.value("Full command = ") != "true" => ("-x", pattern),
        Some(("", _)) => ("-fx", pattern),
        Some((" = partial", _)) => ("-f", format!("^{pattern}")),
        _ => ("-f", format!("^{pattern}( |$)")),
    };
    let (min, max) = (
        process.value("Min processes = "),
        process.value("Max processes = "),
    );
    let mut script = format!(r#"n=$(pgrep -c $0 "$1"); test $n -ge {min}"#);
    script.extend((!max.is_empty()).then(|| format!(" -a $n -le {max}")));
    shell(&script, &[option, &pattern])
}

fn carrier_check(interface: &str) -> Vec<String> {
    shell(r#"ip link show dev "$0" | grep -q LOWER_UP"#, &[interface])
}

/// Parses a route such as `prepend 10.0.0.0/8 via inet 192.0.2.1 dev eth0 proto 18`, unless it has other settings.
fn route(line: &str) -> Option<VirtualRoute> {
    let plain = |word: &&str| {
        ![
            "prepend", "append", "add", "inet", "inet6", "no_track", "set",
        ]
        .contains(word)
    };
    // The interface that the kernel has chosen for an installed route follows in brackets.
    let configured = line.split(" [").next()?;
    let words = Vec::from_iter(configured.split(' ').filter(plain));
    let (destination, settings) = words.split_first()?;
    let mut route = VirtualRoute {
        destination: destination.to_string(),
        ..VirtualRoute::default()
    };
    for pair in settings.chunks(2) {
        match *pair {
            ["via", via] => route.via = Some(via.into()),
            ["dev", interface] => route.interface = Some(without_parent(interface).into()),
            ["src", source] => route.source = Some(source.into()),
            ["metric", metric] => route.metric = Some(metric.parse().ok()?),
            ["proto" | "scope", _] | ["table", "254"] => {}
            _ => return None,
        }
    }
    Some(route)
}

fn instance(dump: Block, name: &str, block: Block, found: &mut Keepalived) -> Instance {
    let mut instance = Instance {
        name: name.into(),
        sync_group: block
            .all("Sync group = ")
            .next()
            .map(|(name, _)| name.into()),
        priority: block.value("Priority = ").parse().unwrap_or_default(),
        preempts: block.value("Preempt = ") == "enabled",
        preempt_delay: block.number("Preempt delay = "),
        interval: block.number("Advert interval = "),
        ..Instance::default()
    };
    if block.value("Advert interval = ").contains("milli") {
        instance.interval /= 1000.0;
    }
    let first_word = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
    instance.peers = block.items("Unicast Peer").map(first_word).collect();
    for line in block.items("Virtual IP") {
        let interface = without_parent(after(line, "dev").unwrap_or_default());
        instance
            .addresses
            .push((interface.into(), first_word(line)));
        if after(line, "label").is_some() {
            let note =
                "an address's label is not carried over, so `ifconfig` will not list the address";
            found.notes.push(note.into());
        }
    }
    for line in block.items("Virtual Routes") {
        match route(line) {
            Some(route) => instance.routes.push(route),
            None => found.obstacles.push(format!(
                "the route \"{line}\" has settings that `route` lacks; add and delete it in notify_master and notify_backup scripts instead, and reload keepalived"
            )),
        }
    }
    if block.value("Accept = ") == "disabled" {
        match dump.value("Iptables input chain = ") {
            "" => found.notes.push("without `accept`, keepalived drops packets for the address; they will be accepted".into()),
            _ => found.obstacles.push("without `accept`, keepalived would leave iptables rules that drop packets; allow them, and reload keepalived".into()),
        }
    }

    add_hooks(dump, block, ["INSTANCE", name], &mut instance, found);
    if let Some(name) = instance.sync_group.clone()
        && let Some(group) = dump.named("VRRP Sync Group = ", &name)
    {
        add_hooks(dump, group, ["GROUP", &name], &mut instance, found);
    }
    // keepalived also tracks the interface of its advertisements.
    let own = without_parent(block.value("Interface = "));
    if !own.is_empty()
        && !block
            .0
            .iter()
            .any(|it| it.contains("interface tracking disabled"))
    {
        instance.trackers.push(Tracker::new(
            &format!("interface {own}"),
            carrier_check(own),
        ));
    }
    // hotspare does that for the interfaces of the addresses.
    let Instance {
        trackers,
        addresses,
        ..
    } = &mut instance;
    trackers.retain(|it| {
        !addresses
            .iter()
            .any(|(name, _)| it.command == carrier_check(name))
    });
    instance
}

pub fn parse(text: &str) -> Keepalived {
    let lines = Vec::from_iter(text.lines());
    let dump = Block(&lines);
    let mut found = Keepalived::default();
    if let Some((table, _)) = dump.all("nftables table name = ").next() {
        found.unit.table = table.into();
    }
    for (_, block) in dump.all("VRRP Instance = ") {
        let name = block.text().trim_start_matches("VRRP Instance = ");
        let instance = instance(dump, name, block, &mut found);
        found.instances.push(instance);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = "\
 nftables table name = ha
------< VRRP Topology >------
 VRRP Instance = web
   Sync group = all
   Interface = eth0
   Priority = 101
   Effective priority = 81
   Advert interval = 500 milli-sec
   Accept = enabled
   Preempt = enabled
   Virtual IP (1):
     192.0.2.100/24 dev eth1 scope global set
   Virtual IP Excluded :
     2001:db8::1/64 dev eth1 scope global
   Unicast Peer :
     192.0.2.2 min_ttl 0 max_ttl 255
   Virtual Routes :
     prepend 10.0.0.0/8 via inet 192.0.2.4 proto 18 metric 5 [dev eth1]
     prepend 10.0.0.0/8 via inet 192.0.2.4 table 7
   Tracked interfaces :
     eth1 weight 0
   Tracked scripts :
     slow weight -20 reverse
   Backup state transition script = /usr/bin/a, params = '/bin/a' 'b c', uid:gid 5:6
   Fault state transition script = '/bin/fault', uid:gid 0:0
------< VRRP Sync groups >------
 VRRP Sync Group = all, BACKUP
   Generic state transition script = '/bin/any', uid:gid 0:0
------< VRRP Scripts >------
 VRRP Script = slow
   Command = '/bin/check' '-0'
   Interval = 3 sec
   Timeout = 0 sec
   Rise = 2
   Fall = 4
   Script uid:gid = 0:0
";

    #[test]
    fn an_address_on_a_vlan_has_the_name_of_that_interface() {
        let found = parse(&DUMP.replace("/24 dev eth1", "/24 dev eth1.7@eth1"));
        assert_eq!(found.instances[0].addresses[0].0, "eth1.7");
    }

    #[test]
    fn an_instance_has_its_addresses_checks_and_scripts() {
        let found = parse(DUMP);
        let [web] = &found.instances[..] else {
            panic!("{found:?}")
        };
        assert_eq!((web.priority, web.interval, web.preempts), (101, 0.5, true));
        assert_eq!(
            (web.addresses.len(), &*web.peers[0], &*found.unit.table),
            (2, "192.0.2.2", "ha")
        );
        assert_eq!(
            (
                web.routes.len(),
                web.routes[0].metric,
                found.obstacles.len()
            ),
            (1, Some(5), 1)
        );

        let [slow, link] = &web.trackers[..] else {
            panic!("{web:?}")
        };
        assert_eq!(
            slow.command.join(" "),
            r#"/bin/sh -c ! "$0" "$@" /bin/check -0"#
        );
        assert_eq!(
            (slow.weight, slow.timeout, slow.rise, slow.fall),
            (-20, 3.0, 2.0, 4.0)
        );
        assert_eq!(link.command, carrier_check("eth0"));

        assert_eq!(
            web.on_master,
            [["/bin/any", "GROUP", "all", "MASTER", "101"]]
        );
        assert_eq!(
            web.on_backup[0].join("|"),
            "/usr/bin/setpriv|--reuid|5|--regid|6|--clear-groups|/bin/a|b c"
        );
        assert!(found.notes[0].starts_with("notify_fault"));
    }

    /// Parses a dump in which the sync group tracks the process `app`, which has these `settings`.
    fn with_process(settings: &str) -> Keepalived {
        let list = "   Tracked process :\n     app, weight 0\n   Generic state";
        let dump = DUMP.replace("   Generic state", list);
        parse(&format!(
            "{dump} VRRP Track process = app\n   Min processes = 1\n{settings}"
        ))
    }

    #[test]
    fn a_sync_group_tracks_a_process_with_its_parameters() {
        let time = format!("60.{}", std::process::id());
        let mut child = std::process::Command::new("sleep")
            .args([&time, "1"])
            .spawn()
            .unwrap();
        let cases = [
            (format!("{time} 1\n   Param match"), true),
            (format!("{time} 2\n   Param match"), false),
            (format!("{time}\n   Param match"), false),
            (format!("{time}\n   Param match = initial"), true),
            ("60.\n   Param match = initial".into(), false),
            ("60.\n   Param match = partial".into(), true),
            ("6..\n   Param match = partial".into(), false),
            (
                format!("{time} 1\n   Param match\n   Max processes = 0"),
                false,
            ),
        ];
        let passes = |(rest, _): &(String, bool)| {
            let found = with_process(&format!(
                "   Process = sleep\n   Full command = true\n   Parameters = {rest}\n"
            ));
            let mut trackers = found.instances[0].trackers.iter();
            let words = &trackers.find(|it| it.name.ends_with("app"))?.command;
            let status = std::process::Command::new(&words[0])
                .args(&words[1..])
                .status();
            Some(status.ok()?.success())
        };
        let results = cases.each_ref().map(passes);
        child.kill().and_then(|()| child.wait()).unwrap();
        assert_eq!(results, cases.map(|(_, expected)| Some(expected)));
    }

    #[test]
    fn a_tracker_that_is_not_understood_is_an_obstacle() {
        for (known, unknown) in [
            ("Tracked scripts", "Tracked BFDs"),
            ("Script = slow", "Script = other"),
        ] {
            let found = parse(&DUMP.replace(known, unknown));
            assert!(
                found.obstacles.iter().any(|it| it.contains("slow")),
                "{unknown}"
            );
        }
    }

    #[test]
    fn a_tracker_has_its_kind_state_and_delays() {
        let found = with_process(
            "   Have quorum = false\n   Fork delay = 1.500000s\n   Terminate delay = 3.000000s\n",
        );
        let app = &found.instances[0].trackers[1];
        assert_eq!(
            (&*app.name, app.is_failing, app.rise, app.fall),
            ("process app", true, 3.0, 4.0)
        );
        for (status, is_failing) in [("GOOD", true), ("BAD", false), ("INIT", false)] {
            let reversed = parse(&format!("{DUMP}   Status = {status}\n"));
            assert_eq!(reversed.instances[0].trackers[0].is_failing, is_failing);
        }
    }
}
