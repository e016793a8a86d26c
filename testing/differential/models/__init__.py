"""Compares the metrics of the `llm` step with the log of llama.cpp."""
