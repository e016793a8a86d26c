"""Unit tests, which need neither Hyperscale nor a reference program."""
