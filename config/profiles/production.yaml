# A machine that is there for nothing else.
safety:
  min_memory_gb: 64
