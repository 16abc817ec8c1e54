"""Which providers could give what is asked for. Providers are flat: a candidate is made of one provider, the anchor,
and of those that share with it through an aggregate. Runs on the loop, in turns."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import product

from nova0.controller.errors import BadRequest
from nova0.controller.placement.providers import Provider
from nova0.system.threads import let_others

SHARES = "MISC_SHARES_VIA_AGGREGATE"
MOST_TRIED = 100_000  # combinations of providers, for one request


@dataclass
class Condition:
    """On traits or aggregates: one at least of each set in `required`, and none that is `forbidden`."""

    required: list[set[str]] = field(default_factory=list)
    forbidden: set[str] = field(default_factory=set)

    @property
    def names(self) -> set[str]:
        return self.forbidden.union(*self.required)

    def met_by(self, has: frozenset[str]) -> bool:
        return self.forbidden.isdisjoint(has) and not any(one_of.isdisjoint(has) for one_of in self.required)


@dataclass(kw_only=True)
class Group:
    """A request group."""

    resources: dict[str, int] = field(default_factory=dict)
    traits: Condition = field(default_factory=Condition)
    aggregates: Condition = field(default_factory=Condition)
    in_tree: str | None = None

    def met_by(self, provider: Provider) -> bool:
        return (
            self.in_tree in (None, provider.uuid)
            and self.traits.met_by(provider.traits)
            and self.aggregates.met_by(provider.aggregates)
            and all(provider.has_room(name, amount) for name, amount in self.resources.items())
        )


@dataclass(kw_only=True)
class Wanted:
    """`groups` by suffix. One provider meets a whole group, but for that of "", whose classes may come from several."""

    groups: dict[str, Group]
    isolate: bool = False
    root_traits: Condition = field(default_factory=Condition)
    same_subtree: list[set[str]] = field(default_factory=list)


@dataclass
class Candidate:
    amounts: dict[str, Counter[str]]  # provider -> resource class -> how much
    mappings: dict[str, list[str]]  # suffix -> providers
    providers: dict[str, Provider]


def search(wanted: Wanted, providers: Sequence[Provider]) -> Iterator[Candidate]:
    """Each once. Raises BadRequest after MOST_TRIED."""
    parts = list(_parts(wanted))
    seen: set[tuple[str, ...]] = set()
    for tried, chosen in enumerate(_combinations(wanted, [part for _, part in parts], providers)):
        let_others()
        if tried >= MOST_TRIED:
            raise BadRequest(
                f"More than {MOST_TRIED} combinations of providers match: specify a limit, or narrow the request."
            )
        key = tuple(provider.uuid for provider in chosen)
        if key not in seen:
            seen.add(key)
            candidate = Candidate({}, {}, dict(zip(key, chosen, strict=True)))
            for (suffix, part), uuid in zip(parts, key, strict=True):
                if part.resources:
                    candidate.amounts.setdefault(uuid, Counter()).update(part.resources)
                if uuid not in candidate.mappings.setdefault(suffix, []):
                    candidate.mappings[suffix].append(uuid)
            if _holds_together(wanted, candidate):
                yield candidate


def _parts(wanted: Wanted) -> Iterator[tuple[str, Group]]:
    """What one provider must meet alone, with the suffix of its group."""
    for suffix, group in wanted.groups.items():
        if suffix:
            yield suffix, group
        else:
            traits = Condition(forbidden=group.traits.forbidden)
            for name, amount in group.resources.items():
                yield (
                    "",
                    Group(resources={name: amount}, traits=traits, aggregates=group.aggregates, in_tree=group.in_tree),
                )


def _combinations(wanted: Wanted, parts: list[Group], providers: Sequence[Provider]) -> Iterator[tuple[Provider, ...]]:
    """A provider for each part."""
    sharing = [one for one in providers if SHARES in one.traits]
    for anchor in providers:
        let_others()
        if wanted.root_traits.met_by(anchor.traits):
            near = [one for one in sharing if one is not anchor and not one.aggregates.isdisjoint(anchor.aggregates)]
            options = []
            for part in parts:
                let_others()
                options.append([one for one in (anchor, *near) if part.met_by(one)])
            yield from product(*options)


def _holds_together(wanted: Wanted, candidate: Candidate) -> bool:
    """What concerns more than one part."""
    mappings, providers = candidate.mappings, candidate.providers
    traits = frozenset().union(*(providers[uuid].traits for uuid in mappings.get("", ())))
    suffixed = [uuids[0] for suffix, uuids in mappings.items() if suffix]
    return (
        wanted.groups.get("", Group()).traits.met_by(traits)
        and not (wanted.isolate and len(set(suffixed)) < len(suffixed))
        and all(len({mappings[suffix][0] for suffix in together}) == 1 for together in wanted.same_subtree)
        and all(providers[uuid].has_room(*one) for uuid, held in candidate.amounts.items() for one in held.items())
    )
