package main

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// The Makefile sets these with the linker's -X flag.
var (
	version = "0.9.0-dev"
	commit  string //nolint:gochecknoglobals // the linker can set only a global; empty after a plain go build
)

// fullVersion returns the version with the commit as build metadata, such as 1.2.3+3a6658fc4246.
// It returns only the version if the commit is unknown.
func fullVersion() string {
	id := commit
	if info, ok := debug.ReadBuildInfo(); ok && id == "" {
		id = commitOf(info)
	}
	switch {
	case id == "":
		return version
	case strings.Contains(version, "+"):
		return version + "." + id
	}
	return version + "+" + id
}

// commitOf returns the first 12 digits of the commit from which a program was built, or "". It adds
// ".dirty" if the checkout had uncommitted changes.
func commitOf(info *debug.BuildInfo) string {
	var id, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			id = s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = ".dirty"
		}
	}
	if id != "" {
		return id + dirty
	}
	// go install has no checkout. For an untagged commit, the module's version ends with the time and the commit.
	if m := regexp.MustCompile(`\d{14}-([0-9a-f]{12})$`).FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	return ""
}
