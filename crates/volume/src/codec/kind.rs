//! The first byte of each message. These numbers are part of the wire format.

// To a replica.
pub const HELLO: u8 = 1;
pub const FLUSH: u8 = 4;
pub const JOIN: u8 = 5;
pub const DURABLE: u8 = 6;
pub const CHECK: u8 = 7;
pub const GROW: u8 = 8;
pub const HELLO_WITH_HISTORY: u8 = 9;
pub const JOIN_WITH_HISTORY: u8 = 10;
pub const DURABLE_WITH_HISTORY: u8 = 11;
pub const HELLO_WITH_SECTORS: u8 = 12;
pub const WRITE: u8 = 14;
pub const COPY: u8 = 15;

// To the primary.
pub const WELCOME: u8 = 16;
pub const REFUSED: u8 = 17;
pub const WROTE: u8 = 18;
pub const COPIED: u8 = 19;
pub const FLUSHED: u8 = 20;
pub const JOINED: u8 = 21;
pub const CHECKED: u8 = 22;
pub const GROWN: u8 = 23;
pub const RESTARTING: u8 = 24;
pub const FLUSHED_WITH_HISTORY: u8 = 25;
pub const JOINED_WITH_HISTORY: u8 = 26;
pub const RETAINED: u8 = 27;

// To a replica that has announced the feature.
pub const INTENT: u8 = 32;
