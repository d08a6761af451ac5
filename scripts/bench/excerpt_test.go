package main

import "testing"

func TestExcerpt(t *testing.T) {
	const want = `The run.
1,000 existing keys.

| pipeline 1 | CPU s per million |
|---|---:|
| rlserver RL.ALLOW | 20.0 (mean 22.0) |
`
	// "million" matches no whole title.
	if got := excerpt(someResults, "between its turns|Redis .*|× INCR|million"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if got := excerpt(someResults, ""); got != someResults {
		t.Errorf("without a pattern:\n%s", got)
	}
}

func TestPageShowsNothingThatARunOmits(t *testing.T) {
	for suite, omit := range published() {
		region := regionOf(t, suite)
		if got := excerpt(region, omit); got != region {
			t.Errorf("the page has\n%sbut a run would write\n%s", region, got)
		}
	}
}
