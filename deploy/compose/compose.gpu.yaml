# Gives all NVIDIA GPUs to node-1: docker compose -f compose.yaml -f compose.gpu.yaml up --build --detach
services:
  node-1:
    build:
      args:
        TORCH_BUILD: ${TORCH_BUILD:-cuda}
    cpus: !reset null # selfplay needs cores to keep the GPUs busy
    shm_size: 1gb # NCCL needs more than the default 64 MB with several GPUs
    deploy:
      resources:
        reservations:
          devices:
            - {driver: nvidia, count: all, capabilities: [gpu]}
