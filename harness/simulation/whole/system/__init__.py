"""The simulated operating system: time, disks, threads and local sockets."""
