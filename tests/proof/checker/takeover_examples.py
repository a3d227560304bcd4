"""Complete runs of `spec/takeover.py`: one that takes every action, and some that break the theorem without a rule."""

from spec import takeover as s
from spec.language import reset, universe

from checker.execution import check_runs
from checker.induction import TAKEOVER

ALPHA, BETA = 1, 2
BOTH, DOUBLE_VOTE = 1, 2
STEP = 4


class Pair:
    """A manual pair in which alpha holds epoch 1 with ballot 1."""

    def __init__(self) -> None:
        reset()
        universe[s.Voter] = {ALPHA, BETA}
        universe[s.Quorum] = {BOTH, DOUBLE_VOTE}
        universe[s.Ballot] = set(range(2 * STEP))
        s.member.update({(BOTH, ALPHA): True, (BOTH, BETA): True, (DOUBLE_VOTE, BETA): True})
        s.rank.update({b: b // STEP for b in universe[s.Ballot]})
        s.opens_rank[STEP] = True
        self.bid(1, s.NO_BALLOT, BOTH)

    def bid(self, ballot: int, base: int, quorum: int) -> None:
        s.starts_term[ballot] = True
        s.epoch[ballot] = s.epoch[base] + 1
        voters = [v for v in (ALPHA, BETA) if s.member[quorum, v]]
        for v in voters:
            s.promise(v, ballot)
        s.propose(ballot, base, quorum)
        for v in voters:
            s.accept(v, ballot)

    def split(self, takeover: int, refresh: int) -> None:
        self.bid(takeover, 1, DOUBLE_VOTE)
        s.take_over(takeover, DOUBLE_VOTE)
        s.epoch[refresh] = 1
        s.refresh_alone(refresh, 1)
        s.accept(ALPHA, refresh)


def mistaken_takeover(pair: Pair) -> None:
    pair.split(takeover=STEP, refresh=2)
    pair.bid(STEP + 1, STEP, BOTH)


def low_takeover(pair: Pair) -> None:
    pair.split(takeover=2, refresh=3)


def outbid_takeover(pair: Pair) -> None:
    pair.split(takeover=STEP, refresh=STEP + 1)


COUNTEREXAMPLES = [
    (low_takeover, "P9: a takeover opens a rank", {"a_later_epoch_wins"}),
    (outbid_takeover, "P11: a solo holder stays in its rank", {"a_later_epoch_wins"}),
]


def check_takeover_runs() -> None:
    check_runs(TAKEOVER, Pair, mistaken_takeover, COUNTEREXAMPLES)
