"""Counts in messages: a correctly inflected noun, and a list that ends with `and 2 more`."""

from collections.abc import Sequence


def inflect(count: int, noun: str) -> str:
    """Return the singular or the plural of a regular noun."""
    return noun if count == 1 else f"{noun}{'es' if noun.endswith('s') else 's'}"


def format_count(count: int, noun: str) -> str:
    """Format a count with a regular noun, such as `1 container` or `2 addresses`."""
    return f"{count} {inflect(count, noun)}"


def abbreviate(items: Sequence[object], limit: int, *, separator: str = ", ", before_rest: str = " ") -> str:
    """Join the first `limit` items and count the rest, as in `a, b and 2 more`."""
    shown = separator.join(map(str, items[:limit]))
    return f"{shown}{before_rest}and {len(items) - limit} more" if len(items) > limit else shown
