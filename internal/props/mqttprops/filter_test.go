package mqttprops

import (
	"slices"
	"testing"
)

// levelSequences returns all topics or filters of up to three of the given levels.
func levelSequences(levels ...string) (all []string) {
	for _, a := range levels {
		all = append(all, a)
		for _, b := range levels {
			all = append(all, a+"/"+b)
			for _, c := range levels {
				all = append(all, a+"/"+b+"/"+c)
			}
		}
	}
	return all
}

func TestFiltersOverlapIfSomeTopicMatchesBoth(t *testing.T) {
	topics := levelSequences("a", "b", "$s")
	filters := slices.DeleteFunc(levelSequences("a", "b", "$s", "+", "#"), func(f string) bool { return CheckFilter(f) != nil })
	for _, a := range filters {
		for _, b := range filters {
			want := slices.ContainsFunc(topics, func(topic string) bool { return Matches(a, topic) && Matches(b, topic) })
			if Overlap(a, b) != want {
				t.Errorf("%s and %s: want %t", a, b, want)
			}
		}
	}
}

func TestCheckFilter(t *testing.T) {
	for filter, valid := range map[string]bool{
		"#": true, "+": true, "/": true, "a/+/b/#": true, "$iothub/methods/POST/#": true,
		"": false, "a#": false, "a/b+": false, "#/a": false, "a/#/": false, "a\n": false,
	} {
		if err := CheckFilter(filter); (err == nil) != valid {
			t.Errorf("%q: %v", filter, err)
		}
	}
}

func FuzzSourceIsTheReverseOfApply(f *testing.F) {
	f.Add("local/", "site/", "site/a")
	f.Add("", "site/", "other/a")
	f.Fuzz(func(t *testing.T, remove, add, topic string) {
		p := Prefixes{Remove: remove, Add: add}
		if source, ok := p.Source(topic); ok && p.Apply(source) != topic {
			t.Errorf("%q leads to %q", source, p.Apply(source))
		}
	})
}
