"""All tests, by kind: unit, property, conformance, tidy. They may import everything; nobody imports them."""
