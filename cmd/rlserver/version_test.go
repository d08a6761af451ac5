package main

import (
	"runtime/debug"
	"testing"
)

func TestCommitOf(t *testing.T) {
	const revision = "3a6658fc424680bbf1430f782fa72ca6256942eb"
	for _, test := range []struct{ module, revision, modified, want string }{
		{"(devel)", "", "", ""},
		{"(devel)", revision, "false", "3a6658fc4246"},
		{"v0.0.0-20260102030405-3a6658fc4246+dirty", revision, "true", "3a6658fc4246.dirty"},
		{"v0.0.0-20260102030405-3a6658fc4246", "", "", "3a6658fc4246"},
		{"v1.2.4-0.20260102030405-3a6658fc4246", "", "", "3a6658fc4246"},
		{"v1.2.3", "", "", ""},
	} {
		info := &debug.BuildInfo{
			Main:     debug.Module{Version: test.module},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: test.revision}, {Key: "vcs.modified", Value: test.modified}},
		}
		if got := commitOf(info); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
