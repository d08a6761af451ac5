package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
)

// describeMachine returns the hardware, the current load average and the versions of Linux and Go.
func describeMachine() (string, error) {
	var texts [3]string
	for i, name := range []string{"cpuinfo", "loadavg", "sys/kernel/osrelease"} {
		text, err := os.ReadFile("/proc/" + name)
		if err != nil {
			return "", fmt.Errorf("the benchmark needs Linux: %w", err)
		}
		texts[i] = strings.TrimSpace(string(text))
	}
	load, _, _ := strings.Cut(texts[1], " ")
	return fmt.Sprintf("%s, %d cores, load average %s.\nLinux %s, Go %s",
		parseCPU(texts[0]), runtime.NumCPU(), load, texts[2], strings.TrimPrefix(runtime.Version(), "go")), nil
}

// parseCPU returns the first model name in /proc/cpuinfo, or the architecture if there is none.
func parseCPU(info string) string {
	for line := range strings.Lines(info) {
		name, value, found := strings.Cut(line, ":")
		if found && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH + " processor"
}
