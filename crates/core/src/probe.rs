//! Debounces probe results with `rise` and `fall` counts, as in keepalived and HAProxy.

/// A change of a probe's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeVerdict {
    /// The probe passed `rise` times in a row.
    Up,
    /// The probe was up and failed `fall` times in a row.
    Down,
}

/// Counts consecutive probe results.
#[derive(Clone, Copy, Debug)]
pub struct ProbeCounter {
    rise: u32,
    fall: u32,
    /// Answers of the same kind in a row.
    row: u32,
    good: bool,
    up: bool,
}

impl ProbeCounter {
    /// # Panics
    /// If a count is zero.
    #[must_use]
    pub fn new(rise: u32, fall: u32) -> ProbeCounter {
        assert!(rise > 0 && fall > 0, "a verdict needs an answer");
        ProbeCounter {
            rise,
            fall,
            row: 0,
            good: false,
            up: false,
        }
    }

    /// Records a result and returns the new state if it changed.
    pub fn note(&mut self, good: bool) -> Option<ProbeVerdict> {
        self.row = if good == self.good {
            self.row.saturating_add(1)
        } else {
            1
        };
        self.good = good;
        match (self.up, good) {
            (false, true) if self.row >= self.rise => {
                self.up = true;
                Some(ProbeVerdict::Up)
            }
            (true, false) if self.row >= self.fall => {
                self.up = false;
                Some(ProbeVerdict::Down)
            }
            _ => None,
        }
    }

    /// Returns the number of consecutive failures.
    #[must_use]
    pub fn bad_in_a_row(&self) -> u32 {
        if self.good { 0 } else { self.row }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn play(rise: u32, fall: u32, answers: &str) -> String {
        let mut tally = ProbeCounter::new(rise, fall);
        let say = |answer| match tally.note(answer == '+') {
            Some(ProbeVerdict::Up) => 'U',
            Some(ProbeVerdict::Down) => 'D',
            None => '.',
        };
        answers.chars().map(say).collect()
    }

    #[test]
    fn rise_and_fall_count_answers_in_a_row() {
        assert_eq!(play(1, 3, "+--+---+"), "U.....DU");
        assert_eq!(play(2, 1, "+-++-"), "...UD");
        assert_eq!(
            play(3, 2, "----++-+++--"),
            ".........U.D",
            "what was never good does not fall"
        );
    }

    #[test]
    fn one_good_answer_ends_a_row_of_bad_ones() {
        let mut tally = ProbeCounter::new(1, 2);
        let bad: Vec<u32> = "+-+--"
            .chars()
            .map(|c| (tally.note(c == '+'), tally.bad_in_a_row()).1)
            .collect();
        assert_eq!(bad, [0, 1, 0, 1, 2]);
    }
}
