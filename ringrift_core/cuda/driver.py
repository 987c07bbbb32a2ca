"""Loads and launches PTX through NVIDIA's driver, in the CUDA context and on the current stream of PyTorch."""

import ctypes
from functools import cache

import torch

from ringrift_core.cuda.ptx_cache import Entry, load_ptx
from ringrift_core.errors import CudaError

WARP = 32  # threads that a GPU runs in lockstep


@cache
def load_function(entry: Entry, device: torch.device) -> ctypes.c_void_p:
    """Load the kernel of an entry on a GPU. The driver compiles the PTX for that GPU once, and caches the result."""
    _open_driver()  # without a driver, fail before compiling
    ptx = load_ptx(entry)
    module = ctypes.c_void_p()
    function = ctypes.c_void_p()
    with torch.cuda.device(device):
        torch.cuda.synchronize()  # makes PyTorch's context the current one
        _call_driver("cuModuleLoadData", ctypes.byref(module), ptx)
        _call_driver("cuModuleGetFunction", ctypes.byref(function), module, entry.__name__.encode())
    return function


def launch_warps(function: ctypes.c_void_p, device: torch.device, warps: int, parameters: int) -> None:
    """Queue a kernel with one warp per block. `parameters` is the address of an array of their addresses."""
    with torch.cuda.device(device):
        stream = ctypes.c_void_p(torch.cuda.current_stream().cuda_stream)
        _call_driver("cuLaunchKernel", function, warps, 1, 1, WARP, 1, 1, 0, stream, ctypes.c_void_p(parameters), None)


@cache
def _open_driver() -> ctypes.CDLL:
    try:
        return ctypes.CDLL("libcuda.so.1")
    except OSError as error:
        raise CudaError(f"cannot load NVIDIA's driver: {error}") from error


def _call_driver(name: str, *arguments: object) -> None:
    driver = _open_driver()
    if status := getattr(driver, name)(*arguments):
        text = ctypes.c_char_p()
        driver.cuGetErrorString(status, ctypes.byref(text))
        raise CudaError(f"{name} failed with error {status}: {(text.value or b'unknown error').decode()}")
