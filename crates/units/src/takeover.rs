//! The units with which a node of an address pair looks for the addresses while its peer is unreachable.

use crate::addresses::with_interface;
use crate::builder::{Files, drop_in, new_unit};
use crate::names::UnitNames;
use hotspare_config::Group;

pub fn render(group: &Group) -> Files {
    let Some((first, others)) = group.addresses.split_first() else {
        return Files::new();
    };
    let group = &UnitNames(group);
    let name = group.unit_name("cluster-takeover", "service");
    let path = group.path("takeover");
    let service = new_unit(
        "Probes the addresses on a standby, and announces them on a primary",
        format!("Address takeover of group {group}"),
    )
    .manual("vip-claim(8)")
    .set("PartOf", "hotspare-leased.service")
    .no_start_limit()
    .ignore_isolate()
    .service("exec")
    .in_own_slice()
    .run(format!(
        "vip-claim {} --group {group} --takeover",
        first.net
    ))
    .option("--interface", [&first.interface])
    .option("--also", others.iter().map(with_interface))
    .restart("on-failure", "1")
    .confine("CAP_NET_RAW CAP_DAC_READ_SEARCH")
    .sandbox();
    let watch = crate::roles::path(group, "takeover", "PathExists", &name)
        .section("Unit")
        .set("PartOf", "hotspare-leased.service");
    Files::from([
        (
            format!("hotspare-leased.service.d/51-{group}.conf"),
            drop_in("An address pair takes over by itself").set("Upholds", &path),
        ),
        (path, watch),
        (name, service),
    ])
}
