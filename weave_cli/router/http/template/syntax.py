"""Parses the part of Go's text/template syntax that `weave report -f` needs.

Supported: field paths, variables, pipelines, parentheses, literals, comments, trim markers, and the actions
if / else if / else / range / with / end. Not supported: define, template, block, break, continue. See
https://pkg.go.dev/text/template.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final


class TemplateSyntaxError(Exception):
    """The template cannot be parsed; the message follows Go's wording."""


@dataclass(frozen=True, slots=True)
class Literal:
    value: str | int | float | bool | None


@dataclass(frozen=True, slots=True)
class Path:
    """`.A.B`, `$x.A` or `(pipeline).A`: a start (None is the dot) and fields."""

    start: str | Pipeline | None
    fields: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Call:
    """A function with its arguments; a single operand has no function."""

    function: str | None
    arguments: tuple[Operand, ...]


@dataclass(frozen=True, slots=True)
class Pipeline:
    """Calls whose result is the last argument of the next one, stored in variables if there are any."""

    variables: tuple[str, ...]
    calls: tuple[Call, ...]
    declares: bool = True


@dataclass(frozen=True, slots=True)
class Text:
    text: str


@dataclass(frozen=True, slots=True)
class Print:
    pipeline: Pipeline


@dataclass(frozen=True, slots=True)
class Block:
    """An `if`, `with` or `range` action; `otherwise` is its `else` branch."""

    kind: str
    pipeline: Pipeline
    body: tuple[Node, ...]
    otherwise: tuple[Node, ...]


Operand = Literal | Path | Call
Node = Text | Print | Block

_ACTION: Final = re.compile(r"\{\{(?P<left>- )?(?P<body>.*?)(?P<right> -)?\}\}", re.DOTALL)
_TOKEN: Final = re.compile(
    r"""(?P<space>\s+)|(?P<string>"(?:\\.|[^"\\])*"|`[^`]*`)|(?P<number>[-+]?\d+(?:\.\d+)?)|(?P<declare>:=|=)
    |(?P<variable>\$\w*)|(?P<field>\.\w+)|(?P<dot>\.)|(?P<word>[A-Za-z_]\w*)|(?P<mark>[|(),])""",
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class _Token:
    kind: str
    text: str


def parse_template(source: str) -> tuple[Node, ...]:
    """The nodes of a template; raises TemplateSyntaxError."""
    pieces = iter(_split(source))
    nodes, ended_by = _parse_list(pieces)
    if ended_by:
        raise TemplateSyntaxError(f"unexpected {{{{{ended_by[0].text}}}}}")
    return nodes


def _split(source: str) -> Iterator[str | list[_Token]]:
    """Texts and the tokens of actions, with trim markers applied."""
    position = 0
    trim = False
    if source.rfind("{{") > source.rfind("}}"):
        # Checked first, because the search below would rescan to the end from each `{{`.
        raise TemplateSyntaxError("unclosed action")
    for match in _ACTION.finditer(source):
        text = source[position : match.start()]
        text = text.lstrip() if trim else text
        yield text.rstrip() if match["left"] else text
        position = match.end()
        trim = bool(match["right"])
        body = match["body"].strip()
        if not (body.startswith("/*") and body.endswith("*/")):
            yield _tokens(body)
    rest = source[position:]
    yield rest.lstrip() if trim else rest


def _tokens(body: str) -> list[_Token]:
    tokens: list[_Token] = []
    position = 0
    spaced = True
    while position < len(body):
        match = _TOKEN.match(body, position)
        if not match or not match.lastgroup:
            raise TemplateSyntaxError(f"unexpected {body[position]!r} in action")
        kind = match.lastgroup
        if kind == "field" and not spaced:
            kind = "subfield"  # belongs to the operand right before it
        if kind != "space":
            tokens.append(_Token(kind, match.group()))
        spaced = kind == "space" or match.group() in ("(", "|", ",")
        position = match.end()
    if not tokens:
        raise TemplateSyntaxError("missing value for command")
    return tokens


def _parse_list(pieces: Iterator[str | list[_Token]]) -> tuple[tuple[Node, ...], list[_Token]]:
    """Nodes up to `end` or `else`, and the tokens of that action; no tokens at the end of the text."""
    nodes: list[Node] = []
    for piece in pieces:
        if isinstance(piece, str):
            if piece:
                nodes.append(Text(piece))
            continue
        word = piece[0].text
        if word in ("if", "with", "range"):
            nodes.append(_parse_block(word, piece[1:], pieces))
        elif word in ("end", "else"):
            return tuple(nodes), piece
        else:
            nodes.append(Print(_Reader(piece).pipeline()))
    return tuple(nodes), []


def _parse_block(kind: str, tokens: list[_Token], pieces: Iterator[str | list[_Token]]) -> Block:
    pipeline = _Reader(tokens).pipeline()
    body, ended_by = _parse_list(pieces)
    otherwise: tuple[Node, ...] = ()
    words = [token.text for token in ended_by]
    if words[:2] == ["else", "if"]:
        # `else if` is an if inside the else that shares its end.
        return Block(kind, pipeline, body, (_parse_block("if", ended_by[2:], pieces),))
    if words == ["else"]:
        otherwise, ended_by = _parse_list(pieces)
        words = [token.text for token in ended_by]
    if words != ["end"]:
        raise TemplateSyntaxError("unexpected EOF")
    return Block(kind, pipeline, body, otherwise)


class _Reader:
    """Reads one pipeline from the tokens of an action."""

    def __init__(self, tokens: list[_Token]) -> None:
        self._tokens = tokens
        self._position = 0

    def pipeline(self) -> Pipeline:
        pipeline = self._pipeline()
        if token := self._peek():
            raise TemplateSyntaxError(f"unexpected {token.text!r} in command")
        return pipeline

    def _peek(self) -> _Token | None:
        return self._tokens[self._position] if self._position < len(self._tokens) else None

    def _take(self, text: str | None = None) -> _Token:
        token = self._peek()
        if token is None or (text is not None and token.text != text):
            raise TemplateSyntaxError(
                "unclosed action" if token is None else f"unexpected {token.text!r} in command"
            )
        self._position += 1
        return token

    def _pipeline(self) -> Pipeline:
        variables, declares = self._variables()
        calls = [self._call()]
        while (token := self._peek()) and token.text == "|":
            self._take()
            calls.append(self._call())
        return Pipeline(variables, tuple(calls), declares)

    def _variables(self) -> tuple[tuple[str, ...], bool]:
        """Read the variables at the beginning of a pipeline: `$x :=`, `$x =` or `$i, $x :=`."""
        kinds = [(token.kind, token.text) for token in self._tokens[self._position : self._position + 4]]
        shapes = [kind if kind != "mark" else text for kind, text in kinds]
        for length, shape in ((1, ["variable", "declare"]), (3, ["variable", ",", "variable", "declare"])):
            if shapes[: len(shape)] == shape:
                names = tuple(text for kind, text in kinds[:length] if kind == "variable")
                self._position += len(shape)
                return names, kinds[length][1] == ":="
        return (), True

    def _call(self) -> Call:
        first = self._peek()
        function = None
        if first and first.kind == "word" and first.text not in ("true", "false", "nil"):
            function = self._take().text
        arguments = []
        while (token := self._peek()) and token.text not in ("|", ")"):
            arguments.append(self._operand())
        if function is None and len(arguments) != 1:
            raise TemplateSyntaxError(
                "missing value for command" if not arguments else "can't give argument to non-function"
            )
        return Call(function, tuple(arguments))

    def _operand(self) -> Operand:
        token = self._take()
        match token.kind:
            case "string" | "number":
                return Literal(_read_literal(token.text))
            case "field":
                return Path(None, (token.text[1:], *self._subfields()))
            case "dot":
                return Path(None, ())
            case "variable":
                return Path(token.text, self._subfields())
            case "word" if token.text in ("true", "false", "nil"):
                return Literal({"true": True, "false": False, "nil": None}[token.text])
            case "word":
                return Call(token.text, ())
        if token.text == "(":
            inner = self._pipeline()
            self._take(")")
            return Path(inner, self._subfields())
        raise TemplateSyntaxError(f"unexpected {token.text!r} in operand")

    def _subfields(self) -> tuple[str, ...]:
        fields = []
        while (token := self._peek()) and token.kind == "subfield":
            fields.append(self._take().text[1:])
        return tuple(fields)


def _read_literal(text: str) -> str | int | float:
    if text[0] == "`":
        return text[1:-1]
    try:
        value: str | int | float = json.loads(text.lstrip("+"))
    except ValueError:
        raise TemplateSyntaxError(f"malformed constant {text[:40]!r}") from None
    return value
