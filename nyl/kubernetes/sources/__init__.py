"""Read included files, locked commits, downloads and the vendor snapshot."""
