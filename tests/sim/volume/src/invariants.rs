//! The volume invariants. Each panic message starts with the invariant's name.
//!
//! | Name | Statement | Rule |
//! |---|---|---|
//! | `flushed_is_kept` | Every in-sync replica durably stores all flushed writes. | R1, I4 |
//! | `no_acked_write_lost` | It also has all data that was acknowledged or read, unless it has lost power since. | R1, R4, I5 |
//! | `serves_when_equal` | A term serves its first request only when all in-sync replicas are identical. | R4 |
//! | `members_are_whole` | Every in-sync replica is consistent and has the right generation. | R3, R5 |
//! | `half_is_marked` | A partly resynced replica is marked inconsistent. | R5 |
//! | `differences_are_marked` | A block that differs between two replicas is marked on one, in memory and on disk. | R2, R4 |
//! | `asynchronous_is_a_past` | An asynchronous replica that is marked consistent is crash-consistent. | docs/internals/protocol.md |
//! | `joined_are_equal` | Connected in-sync replicas are identical except for in-flight writes. | R5, R8 |
//! | `nothing_goes_back` | A restored replica serves only when it has all flushed writes. | R3 |
//! | `rollback_is_detectable` | A snapshot with a replica's current sequence number has or marks all flushed writes. | R11 |
//! | `refusal_has_cause` | A replica is refused as restored only if it was. | R12 |
//! | `samples_are_true` | A disk matches the samples in its metadata unless one of them was restored. | R11 |
//! | `no_false_alarm` | No replica saves its version unless a disk was restored. | R14 |
//! | `nothing_shrinks` | The visible size never decreases. | docs/volumes.md |
//! | `messages_are_known` | A peer of an older release receives no message that it cannot decode. | R4 |
//! | `completed_once` | A request completes once. | |
//! | `sealed_is_silent` | No request completes after I/O has been fenced. | R10 |
//! | `heals` | After the faults end, a primary serves and all replicas are in sync. | I8 |

use crate::disk::{Cell, sectors};
use crate::user::Pending;
use crate::world::{GENERATION, VOLUME, World, id, index};
use hotspare_volume::{Range, Volume, layout};
use std::collections::HashMap;

/// The durability guarantees given to the client.
pub struct Ledger {
    /// For each sector, the oldest value allowed on an in-sync replica.
    floor: Vec<Cell>,
    /// For each node and sector, the last value acknowledged since the node lost power.
    acked: Vec<Vec<Cell>>,
    /// When each lost its power last.
    lost: Vec<u64>,
    /// The latest lease term that has begun.
    newest: u64,
    /// A logical clock for requests and acknowledgements.
    order: u64,
    /// When each request was asked for, by that count.
    asked: HashMap<Cell, u64>,
    /// By sector: when its floor was raised, by that count, in which lease term, and to what.
    raised: Vec<Vec<(u64, u64, Cell)>>,
}

impl Ledger {
    pub fn new(nodes: usize, sectors: usize) -> Ledger {
        Ledger {
            floor: vec![0; sectors],
            acked: vec![vec![0; sectors]; nodes],
            lost: vec![0; nodes],
            newest: 0,
            order: 0,
            asked: HashMap::new(),
            raised: vec![Vec::new(); sectors],
        }
    }

    /// Records a new request.
    pub fn asked(&mut self, tag: Cell) {
        self.order += 1;
        self.asked.insert(tag, self.order);
    }

    fn raise(&mut self, at: usize, cell: Cell, epoch: u64) {
        if self.floor[at] < cell {
            self.order += 1;
            self.floor[at] = cell;
            self.raised[at].push((self.order, epoch, cell));
        }
    }

    /// Returns the oldest value that a sector could hold when `tag` was submitted.
    fn floor_before(&self, at: usize, tag: Cell) -> Cell {
        let asked = self.asked[&tag];
        let known = |(order, epoch, _): &&(u64, u64, Cell)| *order < asked && *epoch <= tag >> 32;
        self.raised[at]
            .iter()
            .rev()
            .find(known)
            .map_or(0, |(_, _, cell)| *cell)
    }

    /// Records a completed write. A replica that has since lost power may lack it.
    pub fn written(
        &mut self,
        write: &Pending,
        (durable, epoch): (bool, u64),
        members: impl Iterator<Item = usize>,
    ) {
        let (range, tag) = (write.request.range, write.request.tag);
        for node in members
            .filter(|node| self.lost[*node] < write.since)
            .collect::<Vec<_>>()
        {
            sectors(range).for_each(|at| self.acked[node][at] = self.acked[node][at].max(tag));
        }
        if durable {
            sectors(range).for_each(|at| self.raise(at, tag, epoch));
        }
    }

    /// Records a flush and returns the sectors whose guarantee changed.
    pub fn flushed(&mut self, seen: &[(usize, Cell)], epoch: u64) -> Vec<usize> {
        let newer = seen
            .iter()
            .filter(|(at, cell)| self.floor[*at] < *cell)
            .copied()
            .collect::<Vec<_>>();
        newer
            .iter()
            .for_each(|(at, cell)| self.raise(*at, *cell, epoch));
        newer.into_iter().map(|(at, _)| at).collect()
    }

    /// Records a read, whose result must be on all in-sync replicas.
    pub fn read(&mut self, read: &[(usize, Cell)], members: impl Iterator<Item = usize>) {
        for node in members {
            read.iter()
                .for_each(|(at, cell)| self.acked[node][*at] = self.acked[node][*at].max(*cell));
        }
    }

    pub fn lost_power(&mut self, node: usize, now: u64) {
        self.lost[node] = now;
        self.acked[node].fill(0);
    }
}

/// The oldest state of a disk that has its current superblock. No peer could tell a rollback to it from a restart.
#[derive(Default)]
pub struct OldestImage {
    cells: Vec<Cell>,
    /// The blocks that are marked for every peer, by extents.
    marked: Vec<u64>,
}

/// Records the state of a disk whose superblock has just been written or read.
pub fn take_oldest_image(world: &mut World, node: usize) {
    let mut marked = vec![u64::MAX; world.shape.extents()];
    for other in (0..world.nodes.len()).filter(|other| *other != node) {
        for (all, word) in marked.iter_mut().zip(marked_on_disk(world, node, other)) {
            *all &= word;
        }
    }
    let cells = world.nodes[node].disk.cells.clone();
    world.nodes[node].oldest_image = OldestImage { cells, marked };
}

/// `flushed_is_kept` and `rollback_is_detectable` for some sectors.
pub fn flushed_is_kept(world: &World, some: impl Iterator<Item = usize> + Clone) {
    if world.record.epoch.0 == 0 {
        return;
    }
    for node in world
        .record
        .set
        .iter()
        .map(index)
        .filter(|node| !world.nodes[*node].restored)
    {
        let disk = &world.nodes[node].disk;
        for at in some.clone() {
            let (found, floor) = (disk.at_worst(at), world.ledger.floor[at]);
            assert!(
                found >= floor,
                "flushed_is_kept: node {node} is in sync and may have {found:x} in sector {at}, where {floor:x} was flushed"
            );
            let image = &world.nodes[node].oldest_image;
            let mut block = world.shape.touched(Range {
                at: at as u64 * 512,
                len: 512,
            });
            assert!(
                image.cells[at] >= floor
                    || block.all(|(extent, mask)| image.marked[extent] & mask != 0),
                "rollback_is_detectable: a snapshot of node {node} with its current superblock lacks {floor:x} in sector {at}, which is not marked"
            );
        }
    }
}

/// `flushed_is_kept`, `members_are_whole`.
pub fn set_is_good(world: &World) {
    if world.record.epoch.0 == 0 {
        return;
    }
    flushed_is_kept(world, 0..world.ledger.floor.len());
    for node in world
        .record
        .set
        .iter()
        .map(index)
        .filter(|node| !world.nodes[*node].restored)
    {
        let disk = &world.nodes[node].disk;
        let content = layout::read_superblocks(&disk.meta).map(|(_, content)| content);
        let good = content.is_ok_and(|content| {
            content.consistent && [0, GENERATION].contains(&content.generation)
        });
        assert!(
            good,
            "members_are_whole: node {node} is in sync, but its superblock is {content:?}"
        );
    }
}

/// `asynchronous_is_a_past`. What is in its cache may be lost, and what is in flight may land.
pub fn asynchronous_is_a_past(world: &World) {
    let nodes = (0..world.nodes.len()).filter(|node| world.profile.is_asynchronous(*node));
    for node in nodes.filter(|node| !world.record.set.contains(id(*node))) {
        let this = &world.nodes[node];
        let content = layout::read_superblocks(&this.disk.meta).map(|(_, content)| content);
        // An image of a live disk is not crash-consistent.
        if this.restored || !content.is_ok_and(|content| content.consistent) {
            continue;
        }
        let under_way = this
            .running
            .values()
            .flat_map(|running| running.data.iter().copied());
        let newest = this.disk.cells.iter().copied().chain(under_way).max();
        // The initial content does not belong to any request.
        let newest = newest.filter(|newest| world.ledger.asked.contains_key(newest));
        let Some(newest) = newest else { continue };
        for (at, cell) in this.disk.cells.iter().enumerate() {
            let (found, floor) = (
                this.disk.at_worst(at).min(*cell),
                world.ledger.floor_before(at, newest),
            );
            assert!(
                found >= floor,
                "asynchronous_is_a_past: node {node} may have {found:x} in sector {at}, where {floor:x} was flushed before {newest:x} was submitted"
            );
        }
    }
}

/// Checks `no_acked_write_lost` on the primary and every in-sync replica.
pub fn no_acked_write_lost(world: &World, primary_node: usize) {
    let Some(client) = world.nodes[primary_node]
        .client
        .filter(|client| client.epoch == world.record.epoch)
    else {
        return;
    };
    for node in client
        .acks()
        .iter()
        .map(index)
        .filter(|node| world.record.set.contains(id(*node)))
    {
        let cells = &world.nodes[node].disk.cells;
        for (at, (cell, acked)) in cells.iter().zip(&world.ledger.acked[node]).enumerate() {
            assert!(
                cell >= acked,
                "no_acked_write_lost: node {node} is in sync and has {cell:x} in sector {at}, where {acked:x} was acknowledged or read"
            );
        }
    }
}

/// Checks `nothing_goes_back` when a node starts serving.
pub fn nothing_goes_back(world: &World, node: usize) {
    let this = &world.nodes[node];
    if !this.restored || world.record.epoch.0 == 0 {
        return;
    }
    for (at, floor) in world.ledger.floor.iter().enumerate() {
        let found = this.disk.cells[at];
        assert!(
            found >= *floor,
            "nothing_goes_back: node {node} serves after its disk was restored, and has {found:x} in sector {at}, where {floor:x} was flushed"
        );
    }
}

/// `serves_when_equal`: a lease term begins to serve.
pub fn serves_when_equal(world: &World, primary_node: usize) {
    let Some(client) = world.nodes[primary_node]
        .client
        .filter(|client| client.epoch == world.record.epoch)
    else {
        return;
    };
    for node in client.acks().iter().map(index) {
        let shown = shown(world, primary_node);
        let same =
            world.nodes[node].disk.cells[..shown] == world.nodes[primary_node].disk.cells[..shown];
        assert!(
            same,
            "serves_when_equal: node {node} is in sync but differs from primary {primary_node}"
        );
    }
}

/// Checks `half_is_marked` when a block reaches an out-of-sync replica.
pub fn half_is_marked(world: &World, from: usize, to: usize) {
    // Only the current primary matters, because messages from earlier terms are rejected.
    if world.nodes[from]
        .client
        .is_none_or(|client| client.epoch != world.record.epoch)
    {
        return;
    }
    // While the primary still waits for this replica, no write has been acknowledged without it.
    let waits = world.nodes[from]
        .volume
        .as_ref()
        .is_some_and(|volume| volume.waits_for(id(to)));
    if waits || world.record.set.contains(id(to)) {
        return;
    }
    // The message is from an earlier term of the same node, in which this replica was in sync.
    let last_seen = world.nodes[to]
        .volume
        .as_ref()
        .map(|volume| volume.status().min_epoch);
    if last_seen != Some(world.record.epoch) {
        return;
    }
    let content = layout::read_superblocks(&world.nodes[to].disk.meta).map(|(_, content)| content);
    assert!(
        content.is_ok_and(|content| !content.consistent),
        "half_is_marked: node {to} is resyncing but marked consistent"
    );
}

/// Rebases the expected history on this node's data, unless a later term has begun. The node may have lost cached
/// writes, and the other replicas will be resynced to match it.
pub fn history_begins(world: &mut World, node: usize, epoch: u64) {
    if epoch < world.ledger.newest {
        return;
    }
    world.ledger.newest = epoch;
    let cells = &world.nodes[node].disk.cells;
    for acked in &mut world.ledger.acked {
        acked
            .iter_mut()
            .zip(cells)
            .for_each(|(acked, cell)| *acked = (*acked).min(*cell));
    }
}

/// What is marked on the disk of `node` for `other`, by extents.
fn marked_on_disk(world: &World, node: usize, other: usize) -> Vec<u64> {
    let (meta, shape) = (&world.nodes[node].disk.meta, &world.shape);
    let slot = if other > node { other - 1 } else { other };
    let page = |page| {
        let at = usize::try_from(layout::page_at(shape, slot, page)).expect("small");
        let words = layout::read_page(VOLUME, slot, page, &meta[at..at + layout::METADATA_BLOCK]);
        words
            .unwrap_or_else(|| vec![u64::MAX; shape.page_extents])
            .into_iter()
            .take(shape.page_extents)
    };
    (0..shape.pages()).flat_map(page).collect()
}

/// `differences_are_marked`.
pub fn pairs_are_covered(world: &World) {
    for one in (0..world.nodes.len()).filter(|one| !world.nodes[*one].restored) {
        for other in (one + 1..world.nodes.len()).filter(|other| !world.nodes[*other].restored) {
            check_pair(world, one, other);
        }
    }
}

fn check_pair(world: &World, one: usize, other: usize) {
    let (first, second) = (&world.nodes[one], &world.nodes[other]);
    let differs = |at: &usize| {
        first.disk.cells[*at] != second.disk.cells[*at]
            || first.disk.at_worst(*at) != second.disk.at_worst(*at)
    };
    let shown = sectors(Range {
        at: 0,
        len: world.most_shown,
    })
    .end;
    let mut differing = (0..shown).filter(differs).peekable();
    if differing.peek().is_none() {
        return;
    }
    let [mine, theirs] = [
        marked_on_disk(world, one, other),
        marked_on_disk(world, other, one),
    ];
    for at in differing {
        let (extent, mask) = world
            .shape
            .touched(Range {
                at: at as u64 * 512,
                len: 512,
            })
            .next()
            .expect("one");
        let disk = mine[extent] | theirs[extent];
        assert!(
            disk & mask != 0,
            "differences_are_marked: sector {at} of nodes {one} and {other}, on neither disk"
        );
        let memory = |volume: &Option<Volume>, peer: usize, disk: u64| {
            volume
                .as_ref()
                .map_or(disk, |volume| volume.marked(id(peer), extent))
        };
        let memory = memory(&first.volume, other, mine[extent])
            | memory(&second.volume, one, theirs[extent]);
        assert!(
            memory & mask != 0,
            "differences_are_marked: sector {at} of nodes {one} and {other}, in neither memory"
        );
    }
}

/// `joined_are_equal`.
pub fn joined_are_equal(world: &World) {
    for primary_node in 0..world.nodes.len() {
        let this = &world.nodes[primary_node];
        let (Some(volume), Some(user)) = (&this.volume, &this.user) else {
            continue;
        };
        let status = volume.status();
        if status.shut_down
            || this
                .client
                .is_none_or(|client| client.epoch != world.record.epoch)
        {
            continue;
        }
        for (peer, joined, _) in &status.peers {
            let other = &world.nodes[index(*peer)];
            let both = other
                .volume
                .as_ref()
                .is_some_and(|volume| volume.is_joined(id(primary_node)));
            if !*joined || !both || !world.record.set.contains(*peer) {
                continue;
            }
            let pairs = this
                .disk
                .cells
                .iter()
                .zip(&other.disk.cells)
                .take(shown(world, primary_node));
            for (at, (mine, theirs)) in pairs.enumerate() {
                assert!(
                    mine == theirs || user.writes_to(at, Cell::MAX),
                    "joined_are_equal: sector {at} is {mine:x} at node {primary_node} and {theirs:x} at {peer:?}"
                );
            }
        }
    }
}

/// The sectors that the user of `primary_node` sees.
fn shown(world: &World, primary_node: usize) -> usize {
    let size = world.nodes[primary_node]
        .volume
        .as_ref()
        .map_or(0, |volume| volume.status().size);
    sectors(Range { at: 0, len: size }).end
}

/// `nothing_shrinks`: `primary_node` begins to serve, or has grown.
pub fn nothing_shrinks(world: &mut World, primary_node: usize) {
    if world.nodes[primary_node]
        .client
        .is_none_or(|client| client.epoch != world.record.epoch)
    {
        return;
    }
    let size = world.nodes[primary_node]
        .volume
        .as_ref()
        .map_or(0, |volume| volume.status().size);
    assert!(
        size >= world.most_shown,
        "nothing_shrinks: {size} bytes on {primary_node}, {} were exposed before",
        world.most_shown
    );
    world.most_shown = size;
}

/// `heals`.
pub fn heals(world: &World) {
    let serving = |node: &crate::node::Node| {
        node.volume
            .as_ref()
            .is_some_and(|volume| volume.status().serving)
    };
    let primary_node = world.nodes.iter().position(serving);
    let primary_node = primary_node.unwrap_or_else(|| panic!("heals: no node is serving"));
    let status = world.nodes[primary_node]
        .volume
        .as_ref()
        .expect("it serves")
        .status();
    assert!(!status.frozen && !status.shut_down, "heals: {status:?}");
    for (peer, joined, _) in &status.peers {
        assert!(*joined, "heals: {peer:?} has not joined: {status:?}");
        let counts = world.record.set.contains(*peer);
        let waited_for = !world.profile.is_asynchronous(index(*peer));
        assert!(
            counts == waited_for,
            "heals: {peer:?} in sync: {counts}: {:?}",
            world.record
        );
    }
    let user = world.nodes[primary_node].user.as_ref();
    let stuck = user.and_then(|user| user.pending.keys().next());
    assert!(stuck.is_none(), "heals: request {stuck:x?} never completed");
    let shown = shown(world, primary_node);
    for node in &world.nodes {
        assert!(
            node.disk.cells[..shown] == world.nodes[primary_node].disk.cells[..shown],
            "heals: the replicas differ"
        );
    }
}
