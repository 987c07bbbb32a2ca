"""Compiles kernels as parts of the entries that call them, with classes of numba that are not public.

Usually numba makes a library of every function, with machine code and two wrappers for Python, once for each
combination of argument types. Here

* only entries get machine code and a wrapper for Python; kernels and the bodies of parallel loops are linked into them;
* integers are widened to int64 at each call, so that a kernel has one specialization;
* an index counts from the start of the array: numba's code for negative ones takes a third of the rules' time;
* references are not counted, because kernels allocate nothing.

jit.py lists the numba versions whose internals are known, and compiles the usual way with any other. Games are the
same in both; compiling takes less than half the time here.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import numba
from numba import types
from numba.core.codegen import JITCodeLibrary
from numba.core.compiler import CompilerBase, DefaultPassBuilder
from numba.core.compiler_machinery import register_pass
from numba.core.registry import CPUDispatcher
from numba.core.typed_passes import NativeLowering, NativeParforLowering
from numba.np import arrayobj

OPTIONS = {"nogil": True, "error_model": "numpy"}


class LinkOnlyLibrary(JITCodeLibrary):  # type: ignore[misc] # numba has no types, here and below
    """A kernel, which is linked into the libraries that use it and never called by itself."""

    is_optimised = True  # optimise before linking; games on large boards are a fifth slower otherwise

    def finalize(self) -> None:
        """Optimise it and add what it calls, but make no machine code."""
        self._raise_if_finalized()
        if self.is_optimised:
            self._optimize_final_module()
        for library in dict.fromkeys(self._linking_libraries):
            self._reload_init.update(library._reload_init)  # noqa: SLF001
            self._final_module.link_in(library._get_module_for_linking(), preserve=True)  # noqa: SLF001
        self._finalize_dynamic_globals()
        self._finalized = True

    @property
    def codegen(self) -> "LinkOnlyLibrary":
        """Stand in for the code generator, on which numba calls `set_env`."""
        return self

    def set_env(self, name: str, environment: object) -> None:
        """Do nothing: no machine code exists."""


class ParallelLoopLibrary(LinkOnlyLibrary):
    """The body of a parallel loop, and its wrappers: short code around kernels that are optimised already."""

    is_optimised = False


@contextmanager
def disable_index_wraparound() -> Iterator[None]:
    """Leave out numba's code for negative indices. Only one thread compiles at a time, so the patch is safe.

    A kernel with a negative index fails in the tests that run uncompiled, and with NUMBA_BOUNDSCHECK=1.
    """

    def plain(context: Any, builder: Any, kind: Any, index: Any, _size: Any) -> Any:  # noqa: ANN401
        return context.cast(builder, index, kind, types.intp)

    original = arrayobj.fix_integer_index
    arrayobj.fix_integer_index = plain
    try:
        yield
    finally:
        arrayobj.fix_integer_index = original


@register_pass(mutates_CFG=True, analysis_only=False)
class KernelLowering(NativeLowering):  # type: ignore[misc]
    """Makes LLVM code of a kernel."""

    _name = "ringrift_kernel_lowering"

    def run_pass(self, state: Any) -> bool:  # noqa: ANN401
        """Lower into a library that is only linked."""
        state.library = LinkOnlyLibrary(state.targetctx.codegen(), state.func_id.func_qualname)
        with disable_index_wraparound():
            return bool(super().run_pass(state))


@register_pass(mutates_CFG=True, analysis_only=False)
class ParallelLowering(NativeParforLowering):  # type: ignore[misc]
    """Makes LLVM code of an entry with a parallel loop."""

    _name = "ringrift_parallel_lowering"

    def run_pass(self, state: Any) -> bool:  # noqa: ANN401
        """Lower the entry into a usual library, the loop's body and its wrappers into linked ones."""
        codegen = state.targetctx.codegen()
        state.library = codegen.create_library(state.func_id.func_qualname)
        state.library.enable_object_caching()
        codegen._library_class = ParallelLoopLibrary  # noqa: SLF001
        try:
            return bool(super().run_pass(state))
        finally:
            del codegen._library_class  # noqa: SLF001 - restores the class attribute


class KernelCompiler(CompilerBase):  # type: ignore[misc]
    """The compiler pipeline of a kernel."""

    def define_pipelines(self) -> list[Any]:
        """Return numba's default pipeline with KernelLowering."""
        return [pipeline_with_lowering(self.state, NativeLowering, KernelLowering)]


class ParallelCompiler(CompilerBase):  # type: ignore[misc]
    """The compiler pipeline of an entry with a parallel loop."""

    def define_pipelines(self) -> list[Any]:
        """Return numba's default pipeline with ParallelLowering."""
        return [pipeline_with_lowering(self.state, NativeParforLowering, ParallelLowering)]


def pipeline_with_lowering(state: Any, default_pass: type, replacement: type) -> Any:  # noqa: ANN401
    """Build numba's default pipeline with one pass replaced."""
    stages = DefaultPassBuilder.define_nopython_pipeline(state)
    stages.passes = [(replacement if stage is default_pass else stage, text) for stage, text in stages.passes]
    stages.finalize()
    return stages


class KernelDispatcher(CPUDispatcher):  # type: ignore[misc]
    """A function for kernels. Python may call it too, for tests: that compiles a second, ordinary version."""

    def __init__(self, function: Callable[..., Any]) -> None:
        options = {**OPTIONS, "nopython": True, "boundscheck": None, "_nrt": False}
        wrappers = {"no_cpython_wrapper": True, "no_cfunc_wrapper": True}
        super().__init__(function, targetoptions=options | wrappers, pipeline_class=KernelCompiler)
        self._for_python = numba.njit(**OPTIONS)(function)

    def get_call_template(self, args: tuple[Any, ...], kws: dict[str, Any]) -> Any:  # noqa: ANN401
        """Resolve a call from another kernel, with its numeric arguments widened to 64 bits."""
        widened_kws = {name: widen_to_int64(kind) for name, kind in kws.items()}
        return super().get_call_template(tuple(map(widen_to_int64, args)), widened_kws)

    def add_overload(self, compiled: Any) -> None:  # noqa: ANN401
        """Store an overload for kernels; Python must not find it, because it has no machine code."""
        self.overloads[tuple(compiled.signature.args)] = compiled

    def _compile_for_args(self, *_args: object) -> Callable[..., Any]:
        """Return the ordinary compiled version, which numba runs when Python calls the kernel."""
        return self._for_python  # type: ignore[no-any-return]


def widen_to_int64(kind: Any) -> Any:  # noqa: ANN401
    """Widen a float type to float64 and an integer type to int64. uint64 and all other types stay unchanged."""
    kind = types.unliteral(kind)
    if isinstance(kind, types.Float):
        return types.float64
    return types.int64 if isinstance(kind, types.Integer) and kind != types.uint64 else kind


def compile_linked_entry(function: Callable[..., Any], *, parallel: bool) -> Any:  # noqa: ANN401
    """Compile a function that Python calls."""
    compiler = {"pipeline_class": ParallelCompiler} if parallel else {}
    options = {"parallel": parallel, "no_cfunc_wrapper": True, "_nrt": False}
    return numba.njit(**OPTIONS, **options, **compiler)(function)
