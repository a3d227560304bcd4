//! Reads the file in which keepalived describes its parsed configuration, after all macros and conditions.

use hotspare_protocol::adoption::{Instance, Keepalived, Tracker, VirtualRoute};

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
        let word = self.value(prefix).split(' ').next();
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
    notes: &mut Vec<String>,
) {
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

    let shell = |script: &str, words: &[&str]| {
        Vec::from_iter(
            ["/bin/sh", "-c", script]
                .iter()
                .chain(words)
                .map(|it| it.to_string()),
        )
    };
    for kind in [
        "Tracked scripts",
        "Tracked interfaces",
        "Tracked processes",
        "Tracked files",
    ] {
        for item in owner.items(kind) {
            let name = item.split([' ', ',']).next().unwrap_or_default();
            let mut tracker = Tracker::new(name, carrier_check(name));
            tracker.weight = after(item, "weight")
                .and_then(|it| it.parse().ok())
                .unwrap_or(0);
            if let Some(script) = dump
                .named("VRRP Script = ", name)
                .filter(|_| kind.ends_with("scripts"))
            {
                tracker.command = command(
                    script.value("Command = "),
                    script.value("Script uid:gid = "),
                );
                tracker.interval = script.number("Interval = ");
                tracker.timeout = Some(script.number("Timeout = "))
                    .filter(|it| *it > 0.0)
                    .unwrap_or(tracker.interval);
                (tracker.rise, tracker.fall) = (script.number("Rise = "), script.number("Fall = "));
            } else if let Some(process) = dump
                .named("VRRP Track process = ", name)
                .filter(|_| kind.ends_with("processes"))
            {
                let option = if process.value("Full command = ") == "true" {
                    "-f"
                } else {
                    "-x"
                };
                let (program, count) = (
                    process.value("Process = "),
                    process.value("Min processes = "),
                );
                let pattern = if option == "-f" {
                    format!("^{program}( |$)")
                } else {
                    program.into()
                };
                tracker.command = shell(
                    r#"test "$(pgrep -c $0 "$1")" -ge $2"#,
                    &[option, &pattern, count],
                );
                tracker.fall += process
                    .value("Terminate delay = ")
                    .trim_end_matches('s')
                    .parse()
                    .map_or(0.0, f64::ceil);
            } else if let Some(file) = dump
                .named("Track file = ", name)
                .filter(|_| kind.ends_with("files"))
            {
                let test = if tracker.weight > 0 { "-ge" } else { "-eq" };
                tracker.command = shell(
                    r#"value=$(cat "$0" 2>/dev/null); test "${value:-0}" $1 0"#,
                    &[file.value("File = "), test],
                );
                // The value is a factor of the weight, so it can outweigh any priority.
                tracker.weight = -255 * tracker.weight.signum().abs();
                notes.push(format!(
                    "the value in the tracked file {name} becomes a check that passes or fails"
                ));
            }
            if item.ends_with(" reverse") {
                tracker.command = [shell(r#"! "$0" "$@""#, &[]), tracker.command].concat();
            }
            instance.trackers.push(tracker);
        }
    }
}

fn carrier_check(interface: &str) -> Vec<String> {
    let script = r#"ip link show dev "$0" | grep -q LOWER_UP"#;
    ["/bin/sh", "-c", script, interface]
        .map(String::from)
        .into()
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

    add_hooks(
        dump,
        block,
        ["INSTANCE", name],
        &mut instance,
        &mut found.notes,
    );
    if let Some(name) = instance.sync_group.clone()
        && let Some(group) = dump.named("VRRP Sync Group = ", &name)
    {
        add_hooks(
            dump,
            group,
            ["GROUP", &name],
            &mut instance,
            &mut found.notes,
        );
    }
    // keepalived also tracks the interface of its advertisements.
    let own = without_parent(block.value("Interface = "));
    if !own.is_empty()
        && !block
            .0
            .iter()
            .any(|it| it.contains("interface tracking disabled"))
    {
        instance
            .trackers
            .push(Tracker::new(own, carrier_check(own)));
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
}
