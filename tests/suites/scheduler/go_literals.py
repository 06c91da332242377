"""Evaluates the composite literals of Go's table tests without compiling them.

A struct or map becomes a dict, and a slice a list. Pointers are their values. A function may assign, call and return.
"""

import json
import operator
import re
from collections.abc import Callable, Mapping
from typing import Any

TOKEN = re.compile(r'//[^\n]*|/\*.*?\*/|"(?:\\.|[^"\\])*"|`[^`]*`|\d[\d_]*\.?\d*(?:e\d+)?|\w+(?:\.\w+)*|:=|\S', re.S)
OPERATORS: list[dict[str, Callable[[Any, Any], Any]]] = [
    {"+": operator.add, "-": operator.sub},
    {"*": operator.mul, "/": operator.truediv},
]
CLOSING = {"(": ")", "[": "]", "{": "}"}


class NotLiteralError(Exception):
    """The code needs more of Go than this module evaluates."""


def tokenize(source: str) -> list[str]:
    return [token for token in TOKEN.findall(source) if not token.startswith(("//", "/*"))]


class Evaluator:
    """Reads from a position in the tokens of a file. `names` has the constants and functions of other packages."""

    def __init__(self, tokens: list[str], position: int, names: Mapping[str, Any]) -> None:
        self.tokens = tokens
        self.position = position
        self.names = names
        self.variables: dict[str, Any] = {}

    def peek(self) -> str:
        return self.tokens[self.position]

    def take(self) -> str:
        self.position += 1
        return self.tokens[self.position - 1]

    def accept(self, token: str) -> bool:
        is_next = self.peek() == token
        self.position += is_next
        return is_next

    def expect(self, token: str) -> None:
        if not self.accept(token):
            raise NotLiteralError(f"{self.peek()} in place of {token}")

    def skip_brackets(self) -> None:
        closing = CLOSING[self.take()]
        while not self.accept(closing):
            if self.peek() in CLOSING:
                self.skip_brackets()
            else:
                self.take()

    def expression(self, level: int = 0) -> Any:
        if level == len(OPERATORS):
            return self.operand()
        value = self.expression(level + 1)
        while self.peek() in OPERATORS[level]:
            apply = OPERATORS[level][self.take()]
            value = apply(value, self.expression(level + 1))
        return value

    def operand(self) -> Any:
        if self.peek() == "{":
            return self.composite()
        token = self.take()
        if token in ("&", "*"):
            return self.operand()
        if token == "-":
            return -self.operand()
        if token == "(":
            value = self.expression()
            self.expect(")")
            return value
        if token[0] in '"`':
            return json.loads(token) if token[0] == '"' else token[1:-1]
        if token[0].isdigit():
            return float(token) if re.search("[.e]", token) else int(token)
        if token in ("[", "map"):
            while self.peek() != "{":
                self.take()
            return self.composite() or ([] if token == "[" else {})
        if token == "func":
            value = self.function([])
            self.expect("(")
            self.expect(")")
            return value
        if self.peek() == "[":
            # The arguments of a generic function.
            self.skip_brackets()
        if self.peek() == "{":
            return self.composite()
        return self.call(token) if self.peek() == "(" else self.value_of(token)

    def composite(self) -> Any:
        fields, elements = {}, []
        self.expect("{")
        while not self.accept("}"):
            is_field = self.peek().isidentifier() and self.tokens[self.position + 1] == ":"
            value = self.take() if is_field else self.expression()
            if self.accept(":"):
                fields[value] = self.expression()
            else:
                elements.append(value)
            self.accept(",")
        return elements or fields

    def value_of(self, name: str) -> Any:
        for scope in (self.variables, self.names):
            if name in scope:
                return scope[name]
        receiver, _, method = name.partition(".")
        if receiver in self.variables and hasattr(self.variables[receiver], method):
            return getattr(self.variables[receiver], method)
        # The nearest assignment before this use, else any of the file.
        places = [at for at, token in enumerate(self.tokens) if token == name and self.tokens[at + 1] in ("=", ":=")]
        earlier = [at for at in places if at < self.position]
        if not places:
            raise NotLiteralError(f"unknown name {name}")
        start = earlier[-1] if earlier else places[0]
        if self.tokens[start + 2] in ("append", "make"):
            raise NotLiteralError(f"a loop fills {name}")
        value = Evaluator(self.tokens, start + 2, self.names).expression()
        if value in ([], {}):
            raise NotLiteralError(f"a loop fills {name}")
        return value

    def call(self, name: str) -> Any:
        arguments = []
        self.expect("(")
        while not self.accept(")"):
            arguments.append(self.expression())
            self.accept(",")
        for at, token in enumerate(self.tokens):
            if token == "func" and self.tokens[at + 1] == name:
                return Evaluator(self.tokens, at + 2, self.names).function(arguments)
        return self.value_of(name)(*arguments)

    def function(self, arguments: list[Any]) -> Any:
        """Runs the function whose list of parameters is next."""
        start = self.position
        self.skip_brackets()
        parameters = " ".join(self.tokens[start + 1 : self.position - 1]).split(",")
        self.variables |= dict(zip((part.split()[0] for part in parameters if part.strip()), arguments, strict=True))
        while self.take() != "{":
            pass
        while not self.accept("return"):
            if self.peek() in ("for", "if", "switch", "var"):
                raise NotLiteralError(f"a function has `{self.peek()}`")
            if self.tokens[self.position + 1] == ":=":
                name = self.take()
                self.take()
                self.variables[name] = self.expression()
            else:
                self.expression()
        value = self.expression()
        self.expect("}")
        return value
