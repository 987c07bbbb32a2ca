"""Maps, reports and converts the settings files of the original AI service. Open first: yaml_translation.py."""
