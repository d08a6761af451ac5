package cli

import "testing"

func TestCompletion(t *testing.T) {
	for _, name := range shellNames() {
		runWith(t, "completion "+name).has(t, 0, "# "+name+" completion")
		runWith(t, "__complete completion "+name[:1]).has(t, 0, name+"\n")
	}
	runWith(t, "completion ksh").has(t, 1, "want bash, zsh or fish")
	runWith(t, "__complete help clients li").has(t, 0, "list\t")
}
