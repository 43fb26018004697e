"""What several files of tests/cluster share, by subject."""
