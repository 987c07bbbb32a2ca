# The hooks use the pinned tools in .venv, so they agree with CI. Run `make check` once to install those.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: lint Python
        entry: .venv/bin/ruff check --fix
        language: system
        types: [python]
      - id: ruff-format
        name: format Python
        entry: .venv/bin/ruff format
        language: system
        types: [python]
      - id: javascript
        name: lint and type-check JavaScript
        entry: .venv/bin/python -m tests.tidy.javascript
        language: system
        types: [javascript]
        pass_filenames: false
