"""Compares imported tests with JMeter, curl, and Newman."""
