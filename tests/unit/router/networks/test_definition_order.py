"""The order of network definitions, which all releases in a mesh must share."""

import itertools

from weave_cli.net.network_definition import Definition

CHOICES = {
    "version": [9, 10],
    "subnet": ["10.32.8.0/2", "10.32.8.0/24", "10.32.80.0/24", "10.32.9.0/24"],
    "options": [
        (),
        (("a", "1"),),
        (("a", "1"), ("b", "2")),
        (("a", "1 "),),
        (("a", "it's"),),
        (("a", "\\"),),
        (("a b", "é"),),
    ],
    "is_internal": [False, True],
    "is_removed": [False, True],
    "allocated_from": [None, "10.32.1.0/24", "10.32.10.0/24"],
    "origin": [0, 7],
}


def key_of_0_6_0(definition):
    text = (
        f"Definition(version={definition.version!r}, subnet={definition.subnet!r}, "
        f"options={definition.options!r}, is_internal={definition.is_internal!r}, "
        f"is_removed={definition.is_removed!r}, allocated_from={definition.allocated_from!r})"
    )
    return definition.version, text, definition.origin


def test_definitions_are_ordered_as_in_earlier_releases():
    definitions = [
        Definition(**dict(zip(CHOICES, values, strict=True)))
        for values in itertools.product(*CHOICES.values())
    ]
    for lower, higher in itertools.pairwise(sorted(definitions, key=key_of_0_6_0)):
        assert higher.overrides(lower)
        assert not lower.overrides(higher)
        assert not lower.overrides(lower)
