"""The cloud APIs of the lab. They run their servers through the package `machines`."""
