"""The Jinja sandbox with limits, so that a mistake or a hostile change cannot hang a run.

Jinja's own sandbox only blocks access to Python. `LimitedEnvironment` adds three limits:

* Time, measured in *steps*. A loop iteration or call costs one step. Large inputs and results are *charged* extra.
* Memory: the total size of the computed values.
* The size of one value, which `size_estimates` checks before an operation such as `'x' * 10**9` runs.

Parse a template, pass the tree to `limited`, and compile it. Reset `steps` and `allocated`, and render it with `run`.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import wraps
from numbers import Number
from typing import Any

from jinja2 import Template, Undefined, nodes
from jinja2.sandbox import ImmutableSandboxedEnvironment

from nyl.project.templating import size_estimates
from nyl.project.templating.size_estimates import MAX_SIZE, TemplateLimitExceeded
from nyl.project.templating.yaml_filters import FILTERS

MAX_STEPS = 200_000
"""The maximum number of steps per rendering."""
_MAX_ALLOCATED_BYTES = 512 * 1024 * 1024
"""The maximum total size of the values that a rendering computes."""

# The amount of data that costs one extra step, when it is scanned as an input or returned as a result.
_SCANNED_VALUES_PER_STEP = 16
_SCANNED_CHARACTERS_PER_STEP = 16_384
_RESULT_LENGTH_PER_STEP = 1_024

_NUMBERS = frozenset({int, float, bool, type(None)})
_STRINGS = frozenset({str, bytes})
_MAPPINGS = frozenset({dict})
_LISTS = frozenset({list, tuple, set, frozenset})
_SIZED_TYPES = _STRINGS | _MAPPINGS | _LISTS
"""The types whose size counts towards the limits."""

_SAFE_GLOBALS = ("range", "dict", "namespace", "joiner", "cycler")
# Jinja filters that are removed. The output of the unstable ones can vary, which would change execution keys.
_UNSTABLE_FILTERS = ("random", "pprint")
_MARKUP_FILTERS = ("urlize", "xmlattr")
# The filters that `limited` inserts. The space in their names keeps templates from calling them with `|`.
_COUNT_LOOP = "nyl step"
_CHARGE_INPUT = "nyl weighed"


class LimitedEnvironment(ImmutableSandboxedEnvironment):
    """The sandbox with limits. `limited` must be applied to a parsed template before it is compiled."""

    intercepted_binops = frozenset({"+", "*", "**", "%"})

    def __init__(self, text_limit: int, step_limit: int, **options: Any) -> None:
        """Limit each rendering to `text_limit` characters and `step_limit` steps."""
        super().__init__(finalize=self.check_printable, **options)
        self.concat = self._concatenate  # type: ignore[method-assign]
        self._text_limit = text_limit
        self._step_limit = step_limit
        self.steps = 0
        """The steps taken so far. The caller resets it for each template."""
        self.allocated = 0
        """The bytes of all values computed so far. The caller resets it for each template."""
        self.filters |= FILTERS
        self.globals = {name: self.globals[name] for name in _SAFE_GLOBALS}
        for name in (*_UNSTABLE_FILTERS, *_MARKUP_FILTERS):
            del self.filters[name]
        self.filters = {name: self._limit_filter(name, function) for name, function in self.filters.items()}
        self.filters |= {_COUNT_LOOP: self._count_loop, _CHARGE_INPUT: self._charge_input, "join": self._join}
        for name, test in list(self.tests.items()):
            self.tests[name] = self._limit_test(test)

    def limited(self, tree: nodes.Template) -> nodes.Template:
        """Instrument the tree in place to count loops, concatenations and comparisons."""
        # The sandbox has no hooks for loops, `~` or comparisons, so their operands are passed through filters.
        for loop in list(tree.find_all(nodes.For)):
            loop.iter = _apply_filter(loop.iter, _COUNT_LOOP)
        for joined in list(tree.find_all(nodes.Concat)):
            joined.nodes = [_apply_filter(node, _CHARGE_INPUT) for node in joined.nodes]
        for compared in list(tree.find_all(nodes.Compare)):
            compared.expr = _apply_filter(compared.expr, _CHARGE_INPUT)
            for operand in compared.ops:
                operand.expr = _apply_filter(operand.expr, _CHARGE_INPUT)
        return tree

    def run(self, template: Template, context: Mapping[str, Any]) -> str:
        """Render a template. Raises TemplateLimitExceeded, or any error from its expressions."""
        return self._concatenate(template.root_render_func(template.new_context(dict(context))))

    def call(self, context: Any, obj: Any, *args: Any, **kwargs: Any) -> Any:
        """Call a function from a template, within the limits."""
        self._add_steps()
        # Jinja adds `_loop_vars` and `_block_vars` to calls. The function does not receive them.
        all_inputs = (*args, *(value for name, value in kwargs.items() if name not in ("_loop_vars", "_block_vars")))
        self._charge_inputs(all_inputs)
        # The sandbox wraps `str.format`, which hides the string that the method is bound to.
        method = getattr(obj, "__wrapped__", obj)
        subject = getattr(method, "__self__", None)  # the `text` of `text.replace(...)`
        if isinstance(subject, str | bytes | int):
            if method.__name__ == "join":
                # Estimating the size would consume an iterator before `join` reads it.
                args = tuple(map(self._materialize, args))
                all_inputs = args
            size_estimates.check_growth(method.__name__, subject, all_inputs)
        return self._charge_result(super().call(context, obj, *args, **kwargs))

    def call_binop(self, context: Any, operator: str, left: Any, right: Any) -> Any:
        """Evaluate an intercepted operator, within the limits."""
        if operator == "*":
            size_estimates.check_product(left, right)
        elif operator == "**":
            size_estimates.check_power(left, right)
        elif operator == "%" and isinstance(left, str | bytes):
            self._charge_inputs((right,))
            size_estimates.check_growth("%", left, right if isinstance(right, tuple) else (right,))
        return self._charge_result(super().call_binop(context, operator, left, right))

    def getitem(self, obj: Any, argument: Any) -> Any:
        """Look up an item. Numeric YAML keys are stored as strings, and a missing key is never a method."""
        if not isinstance(obj, dict) or not isinstance(argument, str | int):
            return super().getitem(obj, argument)
        key = argument if argument in obj else str(argument)
        return obj[key] if key in obj else self.undefined(obj=obj, name=str(key))

    def allocate(self, value: Any) -> None:
        """Count a computed value's memory. Raises TemplateLimitExceeded."""
        self.allocated += sys.getsizeof(value)
        if self.allocated > _MAX_ALLOCATED_BYTES:
            raise TemplateLimitExceeded(f"rendering computes more than {_MAX_ALLOCATED_BYTES >> 20} MiB of values")

    def _concatenate(self, parts: Iterable[str]) -> str:
        chunks = []
        size = 0
        for part in parts:
            size += len(part)
            if size > self._text_limit:
                raise TemplateLimitExceeded(f"the output has more than {self._text_limit:,} characters")
            chunks.append(part)
        return "".join(chunks)

    def _limit_filter(self, name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a filter to limit its arguments and result, preserving Jinja's `pass_*` markers."""

        @wraps(function)
        def bounded(*args: Any, **kwargs: Any) -> Any:
            self._add_steps()
            all_inputs = (*args, *kwargs.values())
            self._charge_inputs(all_inputs)
            # Jinja passes such a filter its context or environment before the value.
            value_index = 1 if hasattr(function, "jinja_pass_arg") else 0
            value = args[value_index] if len(args) > value_index else None
            parameters = args[value_index + 1 :]
            size_estimates.check_growth("%" if name == "format" else name, value, (*parameters, *kwargs.values()))
            if name == "sum":
                # `sum(attribute, start=[])` adds lists. It copies the result for each item, which takes quadratic time.
                start = parameters[1] if len(parameters) > 1 else kwargs.get("start", 0)
                if not isinstance(start, Number):
                    raise TemplateLimitExceeded("the `sum` filter accepts only numbers")
            return self._charge_result(function(*args, **kwargs))

        return bounded

    def _limit_test(self, test: Any) -> Callable[..., Any]:
        """Wrap a test, such as `in`, to charge for the size of its arguments."""

        @wraps(test)
        def bounded(*args: Any, **kwargs: Any) -> Any:
            self._charge_inputs((*args, *kwargs.values()))
            return test(*args, **kwargs)

        return bounded

    def _join(self, values: Iterable[Any], separator: str = "", attribute: str | int | None = None) -> str:
        """Replace Jinja's `join` filter with one that reads all items first, to check the size of the result."""
        items = self._materialize(values)
        if attribute is not None:
            items = [self.getitem(item, attribute) for item in items]
        self._charge_inputs((items,))
        texts = [str(item) for item in items]
        size_estimates.check_growth("join", str(separator), (texts,))
        return str(self._charge_result(str(separator).join(texts)))

    def _materialize(self, value: Any) -> Any:
        """Convert an iterator or range to a list, counting each item."""
        return list(map(self._count_item, value)) if isinstance(value, Iterator | range) else value

    def _count_loop(self, values: Iterable[Any]) -> Iterable[Any]:
        if isinstance(values, range) and len(values) > self._step_limit:
            raise TemplateLimitExceeded(f"a loop over {len(values):,} items exceeds the limit of {self._step_limit:,}")
        if not hasattr(values, "__iter__"):
            return values  # the loop then raises its usual error
        if isinstance(values, Iterator):
            return map(self._count_item, values)
        return _CountingList(list(values), self._add_steps)  # unlike `map`, it keeps a length for `loop.length`

    def _count_item(self, value: Any) -> Any:
        self._add_steps()
        return value

    def _add_steps(self, steps: int = 1) -> None:
        self.steps += steps
        if self.steps > self._step_limit:
            raise TemplateLimitExceeded(f"rendering takes more than {self._step_limit:,} loop iterations and calls")

    def _charge_inputs(self, values: tuple[Any, ...]) -> None:
        for value in values:
            if value.__class__ in _SIZED_TYPES:
                self._add_steps(_step_cost(value))

    def _charge_input(self, value: Any) -> Any:
        self._charge_inputs((value,))
        return value

    def _charge_result(self, value: Any) -> Any:
        """Charge steps in proportion to a computed value's length, count its memory, and return it."""
        if isinstance(value, str | bytes | list | tuple | dict | set):
            if len(value) > MAX_SIZE:
                raise size_estimates.too_large()
            self._add_steps(len(value) // _RESULT_LENGTH_PER_STEP)
            self.allocate(value)
        return value

    def check_printable(self, value: Any) -> Any:
        """Allow only data in the output. Other objects would print a memory address."""
        if value is None or isinstance(value, str | int | float | list | dict | tuple | Undefined):
            return self._charge_input(value)
        raise TemplateLimitExceeded(f"a value of type {type(value).__name__} cannot be printed")


def _apply_filter(node: nodes.Expr | nodes.Node, name: str) -> nodes.Filter:
    return nodes.Filter(node, name, [], [], None, None, lineno=node.lineno)


class _CountingList(list[Any]):
    """A list that counts a step for each iteration."""

    def __init__(self, items: list[Any], count: Callable[[], None]) -> None:
        super().__init__(items)
        self._add_steps = count

    def __iter__(self) -> Iterator[Any]:
        for item in super().__iter__():
            self._add_steps()
            yield item


def _step_cost(value: Any) -> int:
    """Return an input's cost in steps. Raises TemplateLimitExceeded if it is too large.

    A shared value counts once per occurrence, because each occurrence is printed, compared and copied.
    """
    size = value_count = 0
    queue = [value]
    while queue:
        item = queue.pop()
        value_count += 1
        kind = item.__class__
        if kind in _NUMBERS:
            continue
        if kind in _STRINGS:
            size += len(item)
        elif kind in _MAPPINGS:
            size += 2 * len(item)  # a key and a value per entry
            queue.extend(item)
            queue.extend(item.values())
        elif kind in _LISTS:
            size += len(item)
            queue.extend(item)
        if size > MAX_SIZE:
            raise size_estimates.too_large()
    return value_count // _SCANNED_VALUES_PER_STEP + size // _SCANNED_CHARACTERS_PER_STEP
