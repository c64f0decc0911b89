package pgtarget

import (
	"strings"
	"testing"
)

func FuzzTableIsOnlyAName(f *testing.F) {
	for _, seed := range []string{"readings", "Plant.user", `a"; drop table b; --`, "a\n", "a.b.c", ".a", CursorTable, strings.Repeat("a", 64)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		table, err := ParseTable(text)
		if err != nil {
			return
		}
		if table.SQL() != `"`+strings.Replace(text, ".", `"."`, 1)+`"` || strings.ContainsAny(table.Schema+table.Name, "\".\\ ;\n\x00") ||
			len(table.Name) > 63 || table.Name == CursorTable {
			t.Errorf("%q is accepted as %s", text, table.SQL())
		}
	})
}
