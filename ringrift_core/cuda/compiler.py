"""`python -m ringrift_core.cuda.compiler MODULE ENTRY`: prints the PTX of an entry. It needs no GPU and no CUDA.

numba's LLVM code goes through the NVPTX back end of llvmlite. ptx_cache.py starts this program with settings that keep
numba from tuning that code for a CPU.

Kernels compute with Python floats, which are float64 on a CPU. Here they become float32, because consumer GPUs are 64
times slower in float64. So on a GPU a kernel must not share a float64 array with other code.
"""

import importlib
import re
import struct
import sys

import llvmlite.binding as llvm
import numba

from ringrift_core.game.rules import jit

TRIPLE = "nvptx64-nvidia-cuda"
ARCHITECTURE = "sm_70"  # a driver translates PTX for this and every later GPU
PTX_VERSION = "+ptx70"
REGISTERS_MAX = 128
FLOAT_LITERAL = re.compile(r"\b0x[0-9A-F]{16}\b|(?<![\w.])-?\d\.\d+e[+-]\d+\b")
# NVPTX has no math library. The logarithm's argument is clipped, because float32 rounds random numbers near 1 to 1,
# and the Gumbel noise -log(-log(u)) must stay finite.
MATH = """
declare float @llvm.nvvm.ex2.approx.f(float)
declare float @llvm.nvvm.lg2.approx.f(float)
declare float @llvm.nvvm.sqrt.rn.f(float)
declare float @llvm.nvvm.fmax.f(float, float)
define float @gpu.exp(float %x) {
  %exponent = fmul float %x, 0x3FF7154760000000  ; log2(e)
  %result = call float @llvm.nvvm.ex2.approx.f(float %exponent)
  ret float %result
}
define float @gpu.log(float %x) {
  %clipped = call float @llvm.nvvm.fmax.f(float %x, float 0x3810000000000000)  ; the smallest normal number
  %exponent = call float @llvm.nvvm.lg2.approx.f(float %clipped)
  %result = fmul float %exponent, 0x3FE62E4300000000  ; log(2)
  ret float %result
}
define float @gpu.sqrt(float %x) {
  %result = call float @llvm.nvvm.sqrt.rn.f(float %x)
  ret float %result
}
"""
MATH_FUNCTION = r"@(?:llvm\.)?(exp|log|sqrt)(?:\.f32|\.f64|f)?\("
# A block is one warp, of which the first `lanes` threads get an item.
LAUNCHER = """
declare i32 @llvm.nvvm.read.ptx.sreg.tid.x()
declare i32 @llvm.nvvm.read.ptx.sreg.ctaid.x()
define ptx_kernel void @{name}(i64 %count, i64 %lanes, {arguments}) "nvvm.maxnreg"="{registers}" {{
  %result = alloca ptr
  %exception = alloca ptr
  %lane32 = call i32 @llvm.nvvm.read.ptx.sreg.tid.x()
  %warp32 = call i32 @llvm.nvvm.read.ptx.sreg.ctaid.x()
  %lane = zext i32 %lane32 to i64
  %warp = zext i32 %warp32 to i64
  %before = mul i64 %warp, %lanes
  %first = add i64 %before, %lane
  %last = add i64 %first, 1
  %is_in_warp = icmp slt i64 %lane, %lanes
  %is_in_count = icmp slt i64 %first, %count
  %has_item = and i1 %is_in_warp, %is_in_count
  br i1 %has_item, label %run, label %end
run:
  call i32 @"{body}"(ptr %result, ptr %exception, i64 %first, i64 %last, {arguments})
  br label %end
end:
  ret void
}}
"""


def translate_entry(name: str) -> str:
    """Return a registered entry as LLVM code for a GPU. It has one kernel, which takes `count` and `lanes` first."""
    entry = jit.ENTRIES[name]
    options = {"error_model": "numpy", "_nrt": False, "no_cpython_wrapper": True, "no_cfunc_wrapper": True}
    compiled = numba.njit(entry.arguments, **options)(entry.compiled.py_func)
    body = compiled.overloads[entry.arguments].fndesc.mangled_name
    code = replace_math_functions(narrow_to_float32(compiled.inspect_llvm(entry.arguments)))

    # numba's functions take two pointers for their result, and then each field of each argument.
    parameters = list(llvm.parse_assembly(code).get_function(body).arguments)[4:]
    arguments = ", ".join(f"{parameter.type} %argument{i}" for i, parameter in enumerate(parameters))
    launcher = LAUNCHER.format(name=name, body=body, arguments=arguments, registers=REGISTERS_MAX)
    return code + launcher


def narrow_to_float32(code: str) -> str:
    """Replace float64 with float32 throughout LLVM code."""

    def round_literal(match: re.Match[str]) -> str:
        text = match[0]
        value = struct.unpack(">d", bytes.fromhex(text[2:]))[0] if text.startswith("0x") else float(text)
        rounded = struct.unpack("f", struct.pack("f", value))[0]
        return f"0x{struct.pack('>d', rounded).hex()}"  # LLVM writes a float32 as the equal float64

    code = FLOAT_LITERAL.sub(round_literal, code)
    code = re.sub(r"\b(?:fpext|fptrunc)(?: \w+)*? (?=float |double )", "bitcast ", code)
    code = re.sub(r"^declare .*@llvm\.[\w.]+\.f64\b.*$", "", code, flags=re.MULTILINE)  # LLVM knows its intrinsics
    return re.sub(r"\bdouble\b", "float", code).replace(".f64(", ".f32(")


def replace_math_functions(code: str) -> str:
    """Let LLVM code call the functions of MATH."""
    code = re.sub(rf"^declare .*{MATH_FUNCTION}.*$", "", code, flags=re.MULTILINE)
    return re.sub(MATH_FUNCTION, r"@gpu.\1(", code) + MATH


def emit_ptx(code: str, name: str) -> str:
    """Optimise LLVM code for a GPU, and return the PTX of the kernel `name`."""
    llvm.initialize_all_targets()
    llvm.initialize_all_asmprinters()
    target = llvm.Target.from_triple(TRIPLE)
    machine = target.create_target_machine(cpu=ARCHITECTURE, features=PTX_VERSION, codemodel="default")
    module = llvm.parse_assembly(re.sub(r"^target .*$", "", code, flags=re.MULTILINE))
    module.triple = machine.triple
    module.data_layout = str(machine.target_data)

    # With internal functions, the optimiser can drop the many fields of arrays that a function does not read.
    for value in (*module.functions, *module.global_variables):
        if not value.is_declaration and value.name != name:
            value.linkage = "internal"
    tuning = llvm.create_pipeline_tuning_options(speed_level=2)
    tuning.loop_unrolling = False
    builder = llvm.create_pass_builder(machine, tuning)
    builder.getModulePassManager().run(module, builder)
    return str(machine.emit_assembly(module))


if __name__ == "__main__":
    importlib.import_module(sys.argv[1])
    sys.stdout.write(emit_ptx(translate_entry(sys.argv[2]), sys.argv[2]))
