package tail

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOrderThatAStepOfTheClockMayHaveChangedIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		affixes string
		hours   [4]time.Duration // of the last writes to the three rotations and the live file
		guessed bool
	}{
		"dates":                        {"-2026030110 -2026030111 -2026030112", [4]time.Duration{10, 11, 12, 13}, false},
		"dates around a known step":    {"-2026030110 -2026030111 -2026030108", [4]time.Duration{10, 11, 8, 9}, false},
		"date before a known rotation": {"-2026030110 -2026030111 -2026030109", [4]time.Duration{10, 11, 9, 12}, true},
		"date after the live file":     {"-2026030110 -2026030113 -2026030111", [4]time.Duration{10, 13, 11, 12}, true},
		"wrapped counter":              {".8 .9 .0", [4]time.Duration{10, 12, 11, 13}, true},
		"wrapped long counter":         {".998 .999 .000", [4]time.Duration{10, 12, 11, 13}, true},
		"weekdays":                     {".Sat .Sun .Mon", [4]time.Duration{10, 12, 11, 13}, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := following(t, "a\n")
			h.stop()
			midnight, affixes := h.fileTime, strings.Fields(c.affixes)
			for i, hour := range c.hours {
				h.fileTime = midnight.Add(hour * time.Hour)
				h.write("app.log", fmt.Sprintln(i))
				if i < len(affixes) {
					h.move("app.log", "app.log"+affixes[i])
				}
			}
			if !c.guessed {
				h.expectCertain("a", "0", "1", "2", "3")
				return
			}
			h.expect("a", "0", "2", "1", "3")
			h.expectGaps()
			if got, want := h.guesses("app.log"), []string{"app.log" + affixes[2], "app.log" + affixes[1]}; !slices.Equal(got, want) {
				t.Errorf("status names %q, want %q", got, want)
			}
		})
	}
}
