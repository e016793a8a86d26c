"""Compares reports with the data of real databases and brokers."""
