# One machine, a person beside it: the defaults.
