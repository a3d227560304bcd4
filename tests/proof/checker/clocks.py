"""Relates drifting clocks to the real times of the specification (H2, H3, V2, V7).

A grant of duration `lease` lasts at least `lease / 1.05` of real time. A holder uses the faster of its two clocks and a
voter the slower one, so each needs only one clock that keeps the bound.
"""

from checker.induction import solve

DRIFT_PERCENT = 5
VALIDITY = f"(/ {100 - DRIFT_PERCENT}.0 {100 + DRIFT_PERCENT}.0)"


def real_duration(lease: int) -> int:
    return lease * 100 // (100 + DRIFT_PERCENT)


def grants_outlast_holders(validity: str) -> bool:
    """Decides the claim for a holder that uses the fraction `validity` of its lease."""
    names = "lease sent granted started now holder_elapsed voter_elapsed".split()
    script = "".join(f"(declare-const {name} Real)" for name in names)
    script += f"""
        (define-const slow Real (/ {100 - DRIFT_PERCENT}.0 100.0))
        (define-const fast Real (/ {100 + DRIFT_PERCENT}.0 100.0))
        (define-const grant_end Real (+ granted (/ lease fast)))
        ; The voter's timer starts with the grant, or later if it is a quarantine.
        (assert (and (< 0 lease) (<= sent granted started now)))
        (assert (>= holder_elapsed (* slow (- now sent))))
        (assert (<= voter_elapsed (* fast (- now started))))
        (assert (not (and (=> (< holder_elapsed (* {validity} lease)) (< now grant_end))
                          (=> (< now grant_end) (< voter_elapsed lease)))))"""
    return solve("grants outlast holders", script) is None
