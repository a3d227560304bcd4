//! Names the settings of keepalived's configuration that an adoption does not carry over. Their values do not matter here.

use hotspare_remote_protocol::adoption::Keepalived;
use std::collections::BTreeMap;

/// The dump has what these set. A trailing `*` matches any rest.
const CARRIED: &str = "accept advert_int delay dont_track_primary fall file fork_delay full_command init_fail init_file \
    interface interval no_accept nopreempt notify notify_backup notify_fault notify_master notify_stop param_match preempt \
    preempt_delay priority process quorum quorum_max rise script script_user state sync_group_tracking_weight terminate_delay timeout \
    user vrrp_instance vrrp_script vrrp_strict vrrp_sync_group vrrp_track_file vrrp_track_process weight";
/// These tune VRRP or the daemon itself, or only take effect through another keyword.
const IRRELEVANT: &str = "auth_* authentication check_unicast_src checker_* debug dynamic_interfaces \
    enable_script_security garp_* global_defs global_tracking gna_interval higher_prio_send_advert include* iptables \
    lower_prio_no_advert lvs_flush* lvs_id lvs_timeouts max_auto_priority mcast_* min_auto_priority_delay native_ipv6 \
    nftables* notification_email_from old_unicast_checksum process_names promote_secondaries router_id \
    skip_check_adv_addr smtp_connect_timeout smtp_helo_name smtp_server strict_mode track_src_ip umask unicast_src_ip \
    unicast_ttl version virtual_router_id vrrp_check_unicast_src vrrp_garp_* vrrp_gna_interval vrrp_higher_prio_send_advert \
    vrrp_ipsets vrrp_iptables vrrp_lower_prio_no_advert vrrp_mcast_* vrrp_netlink_* vrrp_no_swap vrrp_priority \
    vrrp_rt_priority vrrp_rx_bufs_* vrrp_skip_check_adv_addr vrrp_startup_delay vrrp_version";
/// The lines in these blocks are values, or the settings of virtual servers.
const LISTS: &str = "SSL group notification_email static_* track_file track_interface track_process track_script unicast_peer \
    virtual_ipaddress* virtual_routes virtual_rules virtual_server*";
const IN_NETWORK: &str = "would be gone after the next boot; add its entries to the machine's network configuration, remove it";
/// The keywords that prevent an adoption, each with the reason and the way out.
const OBSTACLES: [(&str, &str); 5] = [
    ("static_ipaddress static_routes static_rules", IN_NETWORK),
    (
        "use_vmac use_ipvlan",
        "moves a MAC address, which hotspare does not do; if the clients accept gratuitous ARP, remove it",
    ),
    (
        "virtual_rules",
        "has no equivalent; add and delete the rules in notify_master and notify_backup scripts instead",
    ),
    (
        "net_namespace",
        "puts the addresses out of hotspare's reach; if they can be in the host's namespace, remove it",
    ),
    (
        "vrf",
        "has no equivalent; if the addresses can be in the default VRF, remove it",
    ),
];

fn is_in(list: &str, word: &str) -> bool {
    let matches = |it: &str| {
        it.strip_suffix('*')
            .map_or(it == word, |prefix| word.starts_with(prefix))
    };
    list.split_whitespace().any(matches)
}

/// Removes the comment and the quoted strings of a line.
fn bare(line: &str) -> String {
    let line = line.replace("\\\"", "");
    let outside = String::from_iter(line.split('"').step_by(2));
    outside.split(['#', '!']).next().unwrap_or_default().into()
}

/// Returns the first two words of each statement outside the [`LISTS`].
fn statements(text: &str) -> Vec<(String, String)> {
    let text = text.replace("\\\n", "\u{1}");
    let mut macros = BTreeMap::new();
    let mut lines = Vec::new();
    for line in text.lines().map(bare) {
        // Conditions and repetitions precede their statement.
        let mut line = line.trim();
        while line.starts_with(['@', '~']) {
            let end = if line.starts_with('@') {
                line.find(char::is_whitespace)
            } else {
                line.find(')')
            };
            line = end.map_or("", |end| line[end + 1..].trim());
        }
        match line
            .strip_prefix('$')
            .map(|rest| rest.split_once('=').ok_or(rest))
        {
            Some(Ok((name, value))) => {
                drop(macros.insert(name.trim().to_owned(), value.to_owned()))
            }
            Some(Err(rest)) => {
                let name = rest
                    .trim_start_matches('{')
                    .split([' ', '}'])
                    .next()
                    .unwrap_or_default();
                lines.extend(
                    macros
                        .get(name)
                        .iter()
                        .flat_map(|it| it.split('\u{1}'))
                        .map(String::from),
                );
            }
            None => lines.push(line.replace('\u{1}', " ")),
        }
    }

    let mut found: Vec<(String, String)> = Vec::new();
    let mut list_depth = 0;
    for part in lines
        .iter()
        .flat_map(|line| line.split_inclusive(['{', '}']))
    {
        let mut words = part.trim_end_matches(['{', '}']).split_whitespace();
        if let Some(word) = words
            .next()
            .filter(|it| list_depth == 0 && !it.starts_with('$'))
        {
            found.push((word.into(), words.next().unwrap_or_default().into()));
        }
        let is_list = list_depth > 0 || found.last().is_some_and(|(word, _)| is_in(LISTS, word));
        if part.ends_with('{') && is_list {
            list_depth += 1;
        } else if part.ends_with('}') && list_depth > 0 {
            list_depth -= 1;
        }
    }
    found
}

/// Adds what the configuration `text` has beyond the dump.
pub fn review(text: &str, found: &mut Keepalived) {
    for (word, name) in statements(text) {
        found.has_virtual_servers |= word == "virtual_server";
        let mut trackers = found.instances.iter().flat_map(|it| &it.trackers);
        if let Some((_, cause)) = OBSTACLES.iter().find(|(words, _)| is_in(words, &word)) {
            found.obstacles.push(format!(
                "keepalived's {word} {cause}, and reload keepalived"
            ));
        } else if word == "vrrp_script"
            && !name.contains('$')
            && !trackers.any(|it| it.name == format!("script {name}"))
        {
            found.notes.push(format!("the script {name} is not carried over, because keepalived does not use it (it is missing, insecure or not tracked)"));
        } else if word.starts_with("smtp_alert") {
            found.notes.push("smtp_alert is not carried over; see \"Send notifications\" in guides/monitoring.md".into());
        } else if ![CARRIED, IRRELEVANT, LISTS]
            .iter()
            .any(|list| is_in(list, &word))
        {
            found.notes.push(format!("{word} is not carried over"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_known_or_named() {
        for (text, expected) in [
            (
                "virtual_ipaddress { 192.0.2.9 }\r\nunicast_peer\n{\n192.0.2.2\n}\npriority 1",
                "",
            ),
            (
                "! startup_script x\n # use_vmac\nscript \"a # { b\"\nnotification_email { a@example.org }",
                "",
            ),
            (
                "$IF=eth0\ninterface $IF\n~SEQ(n, 1, 2) vrrp_instance a$n {\nvirtual_ipaddress {\n$VIP\n}\n}",
                "",
            ),
            (
                "virtual_server 192.0.2.9 80 {\nreal_server 192.0.2.1 80 {\nweight 1\n}\nlb_algo rr\n}",
                "",
            ),
            ("@alpha startup_script /bin/x", "startup_script is not"),
            (
                "$MORE= \\\nrouter_id a \\\nbrand_new 1\n$MORE",
                "brand_new is not",
            ),
            (
                "vrrp_instance a { track_script { x }\nuse_vmac }",
                "keepalived's use_vmac",
            ),
            ("vrrp_script idle {\n}", "the script idle"),
        ] {
            let mut found = Keepalived::default();
            review(text, &mut found);
            let all = [found.notes, found.obstacles].concat();
            assert_eq!(
                all.len(),
                usize::from(!expected.is_empty()),
                "{text}: {all:?}"
            );
            assert!(all.iter().all(|it| it.starts_with(expected)), "{all:?}");
            assert_eq!(found.has_virtual_servers, text.contains("virtual_server"));
        }
    }
}
