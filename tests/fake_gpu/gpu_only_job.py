"""`python -m tests.fake_gpu.gpu_only_job SPEC_FILE`: as gpu_job.py, but a job that was granted no GPU only idles.

For tests that watch nothing but the GPU. Such a job would tune and run a real net on a core for the whole test.
"""

import os
import runpy

if __name__ == "__main__":
    has_gpu = bool(os.environ.get("CUDA_VISIBLE_DEVICES"))
    program = "tests.fake_gpu.gpu_job" if has_gpu else "tests.e2e.programs.idle_job"
    runpy.run_module(program, run_name="__main__")
