package lanerule

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/template"
)

func TestOutputBeyondALimitTakesNoMemory(t *testing.T) {
	var many []string
	for i := range 5000 {
		many = append(many, fmt.Sprintf("p%d={key}", i))
	}
	for name, tt := range map[string]struct {
		rule Rule
		want string
	}{
		"body":            {Rule{Body: strings.Repeat("{body|json}", 5000)}, "more than 16 MiB"},
		"escapes":         {Rule{Body: strings.Repeat("{body|json}", 50)}, "more than 16 MiB"},
		"one property":    {Rule{Set: []string{"p=" + strings.Repeat("{key}", 5000)}}, "bytes of properties"},
		"many properties": {Rule{Set: many}, "bytes of properties"},
	} {
		c, err := tt.rule.Compile()
		if err != nil {
			t.Fatal(err)
		}
		m := message.Message{Body: make([]byte, 60_000)}
		m.SetProperty(message.PropertyKeys, strings.Repeat("k", 10_000))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err = c.Transform.Apply(nil, &m, nil)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; err == nil || !strings.Contains(err.Error(), tt.want) || taken > 1<<20 {
			t.Errorf("%s: took %d bytes, and got %v", name, taken, err)
		}
	}
}

func TestABodyIsMadeOnlyInReservedMemory(t *testing.T) {
	c, err := Rule{Body: strings.Repeat("{body}", 1024)}.Compile()
	if err != nil {
		t.Fatal(err)
	}
	for _, free := range []int{template.MaxBody - 1, template.MaxBody} {
		m := message.Message{Body: make([]byte, template.MaxBody/1024)}
		_, err := c.Transform.Apply(nil, &m, func(bytes int) bool { return bytes <= free })
		if fits := free == template.MaxBody; errors.Is(err, ErrNoMemory) == fits || (len(m.Body) == template.MaxBody) != fits {
			t.Errorf("with %d bytes free, the body has %d: %v", free, len(m.Body), err)
		}
	}
}
