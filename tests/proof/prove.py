"""Proves the specifications in spec/, checks that the proof needs each rule, and replays simulator traces."""

import argparse
import re

from checker import clocks
from checker.disk_examples import check_disk_runs
from checker.examples import check_protocol_runs
from checker.induction import DISK, PIN, PROTOCOL, SPECIFICATIONS, TAKEOVER, obligations
from checker.pin_examples import check_pin_runs
from checker.takeover_examples import check_takeover_runs
from checker.traces import check_traces
from checker.translation import Specification


def rules(spec: Specification) -> list[str]:
    """Returns the requirements that have a label such as `V1b:`."""
    names = {name for obligation in obligations(spec) for name, _ in obligation.state.requirements}
    return sorted(name for name in names if re.match(r"\w+:", name))


def check_induction(spec: Specification, without: str | None) -> None:
    claims = list(obligations(spec))
    # A counterexample can only come from an action that has the rule, so those go first.
    claims.sort(key=lambda claim: not any(name.startswith(f"{without}:") for name, _ in claim.state.requirements))
    for claim in claims:
        model = claim.counterexample(without, small=True) if without else None
        if model is None:
            try:
                model = claim.counterexample(without, small=False)
            except TimeoutError:
                model = claim.counterexample(without, small=True)
                if model is None:
                    raise
        if model is not None:
            raise SystemExit(f"{model.sexpr()}\nThe state above refutes that {claim.name}.")
    for claim in {(claim.state, tuple(claim.before)): claim for claim in claims}.values():
        assert claim.has_consistent_premises(), f"it is vacuous that {claim.name}"
    print(f"proved {len(claims)} obligations of {spec.name}.py")
    if spec is PROTOCOL:
        assert clocks.grants_outlast_holders(clocks.VALIDITY), "the margin does not cover the clock drift"
        print("proved the clock margin")


def check_mutations(spec: Specification) -> None:
    claims = list(obligations(spec))
    for rule in rules(spec):
        affected = (claim for claim in claims if rule in dict(claim.state.requirements))
        refuted = next((claim for claim in affected if claim.counterexample(rule, small=True) is not None), None)
        assert refuted, f'the proof does not need "{rule}"'
        print(f'without "{rule}", Z3 refutes that {refuted.name}')
    if spec is PROTOCOL:
        assert not clocks.grants_outlast_holders("0.91"), "the proof does not need the whole clock margin"


def check_examples(spec: Specification) -> None:
    {PROTOCOL: check_protocol_runs, PIN: check_pin_runs, DISK: check_disk_runs, TAKEOVER: check_takeover_runs}[spec]()


def main() -> None:
    parts = {
        "induction": lambda spec: check_induction(spec, args.without),
        "examples": check_examples,
        "mutations": check_mutations,
        "replay": lambda spec: check_traces(args.simulator, args.seeds) if spec is PROTOCOL else None,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--part", choices=parts, action="append", help="run only this part; can be repeated")
    parser.add_argument("--spec", choices=SPECIFICATIONS, action="append", help="check only this one; can be repeated")
    parser.add_argument("--without", metavar="RULE", help="attempt the induction without this rule, such as V1b")
    parser.add_argument("--simulator", default="target/debug/examples/hotspare-sim", help="the program to record")
    parser.add_argument("--seeds", type=int, default=3, help="the number of runs to replay for each profile")
    args: argparse.Namespace = parser.parse_args()
    specs = [SPECIFICATIONS[name] for name in args.spec or SPECIFICATIONS]
    if args.without:
        specs = [spec for spec in specs if any(rule.startswith(f"{args.without}:") for rule in rules(spec))]
        if not specs:
            parser.error(f"no requirement has the label {args.without}")
    for part in args.part or parts:
        for spec in specs:
            parts[part](spec)


if __name__ == "__main__":
    main()
