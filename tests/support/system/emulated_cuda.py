"""Runs the LLVM code that the compiler makes for a GPU on this CPU, one thread after the other.

That tests its float32 arithmetic, its launcher and the way in which arguments reach it. It shows nothing about PTX,
streams or speed.
"""

import ctypes
import os
import re
import subprocess
import sys
from dataclasses import dataclass

import llvmlite.binding as llvm
import torch

from ringrift_core.cuda import driver
from ringrift_core.cuda.kernel_call import KernelCall
from ringrift_core.cuda.ptx_cache import COMPILER_SETTINGS

TRANSLATE = "import {0}; from ringrift_core.cuda.compiler import translate_entry; print(translate_entry('{1}'))"
CPU_INTRINSICS = {
    "llvm.nvvm.ex2.approx.f": "llvm.exp2.f32",
    "llvm.nvvm.lg2.approx.f": "llvm.log2.f32",
    "llvm.nvvm.sqrt.rn.f": "llvm.sqrt.f32",
    "llvm.nvvm.fmax.f": "llvm.maxnum.f32",
    "call i32 @llvm.nvvm.read.ptx.sreg.tid.x()": "load i32, ptr @lane",
    "call i32 @llvm.nvvm.read.ptx.sreg.ctaid.x()": "load i32, ptr @warp",
    "ptx_kernel ": "",
}


@dataclass
class EmulatedFunction:
    engine: llvm.ExecutionEngine
    name: str
    parameter_types: list

    def launch(self, warps, parameters):
        addresses = (ctypes.c_void_p * len(self.parameter_types)).from_address(parameters)
        values = [kind.from_address(address) for kind, address in zip(self.parameter_types, addresses, strict=True)]
        function = ctypes.CFUNCTYPE(None, *self.parameter_types)(self.engine.get_function_address(self.name))
        lane, warp = (ctypes.c_int32.from_address(self.engine.get_global_value_address(it)) for it in ("lane", "warp"))
        for warp.value in range(warps):
            for lane.value in range(driver.WARP):
                function(*values)


def compile_for_this_cpu(entry):
    command = [sys.executable, "-c", TRANSLATE.format(entry.__module__, entry.__name__)]
    code = subprocess.check_output(command, env=os.environ | COMPILER_SETTINGS, text=True)
    assert not re.search(r"\bdouble\b", code)
    for name, replacement in CPU_INTRINSICS.items():
        code = code.replace(name, replacement)
    code = re.sub(r"^declare .*@llvm\.nvvm.*$", "", code, flags=re.MULTILINE)
    module = llvm.parse_assembly(code + "@lane = global i32 0\n@warp = global i32 0\n")
    parameters = module.get_function(entry.__name__).arguments
    types = [ctypes.c_float if str(parameter.type) == "float" else ctypes.c_int64 for parameter in parameters]
    machine = llvm.Target.from_default_triple().create_target_machine(opt=0, jit=True)
    engine = llvm.create_mcjit_compiler(module, machine)
    engine.finalize_object()
    return EmulatedFunction(engine, entry.__name__, types)


def emulate_cuda(monkeypatch, function, *modules):
    """Let the KernelCalls in these modules pass their CPU tensors to `function` as they would to a GPU."""
    monkeypatch.setattr(driver, "load_function", lambda *_: function)
    monkeypatch.setattr(driver, "launch_warps", lambda _function, _device, *launch: function.launch(*launch))
    for module in modules:
        monkeypatch.setattr(module, "KernelCall", call_as_on_gpu)


def call_as_on_gpu(entry, _device, *arguments, **options):
    return KernelCall(entry, torch.device("cuda"), *arguments, **options)
