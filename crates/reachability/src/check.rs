//! The repeated check of one IP address.

use crate::network::Method;
use std::time::Duration;

/// After this many failures, TCP is tried only once in as many rounds, because firewalls tend to log it.
const TCP_BACKOFF: u32 = 20;

/// The history of one target. Failures are counted in rounds, so a stalled observer does not accumulate them.
#[derive(Default)]
pub struct Check {
    pub failures: u32,
    /// When the last successful check was sent.
    pub reached_at: Option<Duration>,
    /// The best method that had a reply then.
    method: Option<Method>,
    sent_at: Option<Duration>,
}

impl Check {
    /// Starts a round and returns the methods to use: the one that works, or all of them after a failure.
    pub fn start(&mut self, now: Duration) -> Vec<Method> {
        self.sent_at = Some(now);
        let tcp_due = self.failures < TCP_BACKOFF || self.failures.is_multiple_of(TCP_BACKOFF);
        match self.method {
            Some(method) if self.failures == 0 => vec![method],
            method if tcp_due || method == Some(Method::Tcp) => {
                vec![Method::Icmp, Method::Tcp, Method::Echo]
            }
            _ => vec![Method::Icmp, Method::Echo],
        }
    }

    /// Records the outcome of the round in progress, if there is one.
    pub fn finish(&mut self, reply: Option<Method>) {
        let Some(sent_at) = self.sent_at.take() else {
            return;
        };
        match reply {
            Some(_) => (self.failures, self.reached_at, self.method) = (0, Some(sent_at), reply),
            None => self.failures = self.failures.saturating_add(1),
        }
    }

    /// Forgets failures and the working method, but remembers that the target has been reachable.
    pub fn restart(&mut self) {
        *self = Check {
            reached_at: self.reached_at,
            ..Check::default()
        };
    }

    /// Returns whether the last round had a reply.
    pub fn succeeded(&self) -> bool {
        self.failures == 0 && self.method.is_some()
    }
}
