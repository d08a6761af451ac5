package activity

import (
	"testing"
)

func TestOnlyLastingMistakesCount(t *testing.T) {
	type traffic struct{ mistakes, others int }
	for name, c := range map[string]struct {
		steps []traffic
		want  Mistake
	}{
		"all requests":     {[]traffic{{0, 9999}, {1, 0}, {1, 0}, {1, 0}}, Mistake{"r", "why", 3, 3}},
		"with pauses":      {[]traffic{{1, 0}, {}, {}, {1, 0}, {}, {}, {1, 0}}, Mistake{"r", "why", 3, 3}},
		"a tenth":          {[]traffic{{1, 9}, {1, 9}, {1, 9}}, Mistake{"r", "why", 3, 30}},
		"less":             {[]traffic{{1, 9}, {1, 9}, {1, 10}}, Mistake{}},
		"a burst":          {[]traffic{{500, 0}, {500, 0}, {}}, Mistake{}},
		"corrected lately": {[]traffic{{9, 0}, {9, 0}, {9, 0}, {}, {}, {}, {}, {}}, Mistake{}},
	} {
		var requests uint64
		var now int64
		m := Mistakes{Requests: func(string) uint64 { return requests }}
		for _, step := range c.steps {
			now += int64(Step)
			for range step.mistakes {
				m.Add("r", "why", now)
				requests++
			}
			requests += uint64(step.others)
		}
		if got := append(m.Lasting(now), Mistake{})[0]; got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
