"""Describes the public names of the package, and compares them with those of a release.

For a new release: `python -m tests.unit.released.helpers.names | xz > tests/unit/released/COMMIT/names.txt.xz`.

A line is `MODULE:NAME KIND DETAILS`, and a member has the name `CLASS.MEMBER`:

    pyvrrp.kernel.links:Link class index name mtu=
    pyvrrp.kernel.links:Link.rename def name * force=
    pyvrrp.kernel.links:LIMIT constant 20
"""

import ast
import importlib
import inspect
import sys
from enum import Enum
from functools import cache
from inspect import Parameter
from pathlib import Path

import pyvrrp

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
ABSENT = object()


@cache
def source(module):
    return ast.parse(Path(sys.modules[module].__file__).read_bytes())


def bound_names(block):
    """The names that the statements of a module or class define. Imports do not count."""
    for node in block:
        match node:
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                yield node.name
            case ast.If() | ast.Try():
                yield from bound_names([*node.body, *node.orelse])
            case ast.Assign() | ast.AnnAssign():
                for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                    for part in ast.walk(target):
                        if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store):
                            yield part.id


def is_ours(value):
    return isinstance(value, type) and value.__module__.startswith("pyvrrp.")


@cache
def own_members(cls):
    """The names in the body of a class, and the attributes that its methods set."""
    found = set(vars(cls))
    for node in source(cls.__module__).body:
        if isinstance(node, ast.ClassDef) and node.name == cls.__name__:
            found.update(line.target.id for line in node.body if isinstance(line, ast.AnnAssign))
            for part in ast.walk(node):
                if isinstance(part, ast.Attribute) and isinstance(part.ctx, ast.Store):
                    found.update([part.attr] if getattr(part.value, "id", "") == "self" else [])
    return found


def members(cls):
    found = {name for base in cls.__mro__ if is_ours(base) for name in own_members(base)}
    return found.union(cls.__members__) if issubclass(cls, Enum) else found


def parameter_lists(function, skip=0):
    """Each list of parameters that a function accepts, without the first `skip`. None if Python cannot tell."""
    try:
        forms = getattr(function, "__forms__", None) or [inspect.signature(function)]
    except ValueError:
        return None
    lists = [list(form.parameters.values()) for form in forms]
    return [found[skip:] if found and found[0].kind in POSITIONAL else found for found in lists]


def callable_of(owner, name):
    """The kind of a class, function or method, and its lists of parameters. None for other things."""
    value = inspect.getattr_static(owner, name, None) if isinstance(owner, type) else getattr(owner, name)
    if is_ours(value):
        if issubclass(value, Enum) or getattr(value, "_is_protocol", False):
            return "class", None
        makes_itself = inspect.isfunction(value.__new__) and not inspect.isfunction(value.__init__)
        return "class", parameter_lists(value.__new__ if makes_itself else value.__init__, skip=1)
    skip = int(isinstance(owner, type) and not isinstance(value, staticmethod))
    value = value.__func__ if isinstance(value, staticmethod | classmethod) else value
    if callable(value) and inspect.isfunction(inspect.unwrap(value)):
        return "async" if inspect.iscoroutinefunction(value) else "def", parameter_lists(value, skip)
    return None


def to_words(parameters):
    """Parameters as in Python's syntax, without commas, types and default values."""
    bare = [
        p.replace(annotation=p.empty, default=p.empty if p.default is p.empty else ...)  # keeps the "="
        for p in parameters
    ]
    return str(inspect.Signature(bare))[1:-1].replace(",", "").replace("Ellipsis", "")


def simple_value(value):
    """The text of a number or a word. Other values, such as tables and messages, may change."""
    value = value.value if isinstance(value, Enum) else value
    is_simple = isinstance(value, int | float | str | bytes) and len(ascii(value)) <= 40
    return ascii(value) if is_simple and " " not in ascii(value) else ""


def describe(owner, name):
    """Yield `NAME KIND DETAILS` for something in a module or class, and for its members."""
    found = callable_of(owner, name)
    if found is None:
        is_constant = not isinstance(owner, type) or name in getattr(owner, "__members__", ())
        yield f"{name} constant {simple_value(getattr(owner, name))}" if is_constant else f"{name} attribute"
        return
    kind, lists = found
    yield f"{name} {kind} {'?' if lists is None else to_words(lists[0])}"
    if kind == "class" and not isinstance(owner, type):
        cls = getattr(owner, name)
        if hasattr(cls, "_fields"):
            yield f"{name} tuple {len(cls._fields)}"
        if inspect.isabstract(cls):
            yield f"{name} abstract {' '.join(sorted(cls.__abstractmethods__))}"
        for member in sorted(members(cls)):
            if not member.startswith("_"):
                yield from (f"{name}.{line}" for line in describe(cls, member))


def lines():
    """The description of this release. Those after 0.2.0 add only `pyvrrp.api` to the promise."""
    root = Path(pyvrrp.__file__).parent
    for path in sorted(root.glob("api.py")) or sorted(root.rglob("*.py")):
        if path.stem != "__main__":
            name = ".".join(path.relative_to(root.parent).with_suffix("").parts).removesuffix(".__init__")
            module = importlib.import_module(name)
            yield f"{name}: module"
            for public in sorted({*bound_names(source(name).body), *vars(module).get("__all__", ())} & {*vars(module)}):
                if not public.startswith("_") and public != "TYPE_CHECKING":
                    yield from (f"{name}:{line}".rstrip() for line in describe(module, public))


def accepts(parameters, words):
    """Whether all calls that fit the released `words` fit these parameters, and mean the same."""
    released = ast.parse(f"lambda {','.join(word + '0' * word.endswith('=') for word in words)}: 0").body[0].value.args
    in_order = [argument.arg for argument in (*released.posonlyargs, *released.args)]
    by_name = [argument.arg for argument in (*released.args, *released.kwonlyargs)]
    first = in_order[: len(released.posonlyargs)]
    required = [name for name in by_name if f"{name}=" not in words]
    keywords = by_name[len(released.args) :]
    places = [parameter.name for parameter in parameters if parameter.kind in POSITIONAL]
    if any(old != new for old, new in list(zip(in_order, places, strict=False))[len(first) :]):
        return False
    calls = [
        (first, by_name),
        ([name for name in first if f"{name}=" not in words], required),
        (in_order + ["more"] * 50 * bool(released.vararg), keywords + ["other"] * bool(released.kwarg)),
    ]
    try:
        for arguments, names in calls:
            inspect.Signature(parameters).bind(*arguments, **dict.fromkeys(names))
    except TypeError:
        return False
    return True


def find_break(line):
    """How the present package breaks what a line of a release describes. None if it does not."""
    path, kind, *details = line.split()
    module, _, names = path.partition(":")
    cls, _, name = names.rpartition(".")
    try:
        owner = importlib.import_module(module)
    except ImportError:
        return "missing" if kind == "module" else None  # one line says it
    if kind == "module":
        return None
    if cls:
        owner = getattr(owner, cls, None)
        if not isinstance(owner, type):
            return None  # the line of the class says it
    value = inspect.getattr_static(owner, name, ABSENT) if cls else getattr(owner, name, ABSENT)
    if value is ABSENT and not (cls and name in members(owner)):
        return None if kind in ("tuple", "abstract") else "missing"
    match kind:
        case "attribute":
            return "kind" if inspect.isfunction(value) else None
        case "constant":
            return "value" if details and [simple_value(getattr(owner, name))] != details else None
        case "tuple":
            return "length" if [str(len(getattr(value, "_fields", ())))] != details else None
        case "abstract":
            subclass = type(name, (value,), dict.fromkeys(details, lambda self: None))
            return "abstract" if inspect.isabstract(subclass) else None
    present, lists = callable_of(owner, name) or ("constant", None)
    if kind == "class" and not isinstance(value, type):
        return "kind"
    is_callable = callable(value) or present != "constant"
    if kind != "class" and (not is_callable or (kind == "async") != (present == "async")):
        return "kind"
    if lists is None or details == ["?"] or any(accepts(parameters, details) for parameters in lists):
        return None
    return "parameters"


if __name__ == "__main__":
    print("\n".join(lines()))  # noqa: T201
