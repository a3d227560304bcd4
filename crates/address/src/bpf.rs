//! Classic BPF socket filters (socket(7), `SO_ATTACH_FILTER`), which avoid wake-ups for irrelevant packets.

use socket2::SockFilter;

/// Load opcodes by operand size. Loads use network byte order.
pub const BYTE: u16 = 0x30;
pub const HALF: u16 = 0x28;
pub const WORD: u16 = 0x20;
const IF_EQUAL: u16 = 0x15;
const IF_AT_LEAST: u16 = 0x35;
const IF_SET: u16 = 0x45;
const RETURN: u16 = 0x06;

/// Builds a filter that accepts packets matching every `(size, offset, value)` condition.
pub fn match_all(wanted: &[(u16, u32, u32)]) -> Vec<SockFilter> {
    match_all_then(wanted, Vec::new())
}

/// Appends `more` to the conditions. It accepts by falling through and rejects by jumping one instruction further.
fn match_all_then(wanted: &[(u16, u32, u32)], more: Vec<SockFilter>) -> Vec<SockFilter> {
    let mut lines = Vec::new();
    for (n, (size, offset, value)) in wanted.iter().enumerate() {
        let to_reject = u8::try_from(2 * (wanted.len() - n) - 1 + more.len()).expect("few lines");
        lines.push(SockFilter::new(*size, 0, 0, *offset));
        lines.push(SockFilter::new(IF_EQUAL, 0, to_reject, *value));
    }
    lines.extend(more);
    lines.extend([
        SockFilter::new(RETURN, 0, 0, 0xffff),
        SockFilter::new(RETURN, 0, 0, 0),
    ]);
    lines
}

/// Builds a filter for responses: TCP segments with `PSH`, and UDP datagrams from a privileged port. `protocol` and
/// `ports` are the offsets of the protocol field and the transport header.
pub fn match_responses(wanted: &[(u16, u32, u32)], protocol: u32, ports: u32) -> Vec<SockFilter> {
    let more = vec![
        SockFilter::new(BYTE, 0, 0, protocol),
        SockFilter::new(IF_EQUAL, 3, 0, 17),
        SockFilter::new(IF_EQUAL, 0, 5, 6),
        SockFilter::new(BYTE, 0, 0, ports + 13),
        SockFilter::new(IF_SET, 2, 3, 8),
        SockFilter::new(HALF, 0, 0, ports),
        SockFilter::new(IF_AT_LEAST, 1, 0, 1024),
    ];
    match_all_then(wanted, more)
}
