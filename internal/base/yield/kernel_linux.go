package yield

import "syscall"

// toThreads asks the kernel to run another thread on this core.
func toThreads() { _, _, _ = syscall.Syscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }
