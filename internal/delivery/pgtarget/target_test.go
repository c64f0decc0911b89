package pgtarget

import (
	"net/url"
	"strings"
	"testing"
)

func TestParseURL(t *testing.T) {
	for text, want := range map[string]URL{
		"postgres://db": {Host: "db", Port: 5432},
		" POSTGRESQL://u@DB:6432/Plant?sslmode=disable\n":    {Host: "db", Port: 6432, Database: "Plant", User: "u", Encryption: Disabled},
		"postgres://u%40x:a%2Fb@[::1]/p%40q?sslmode=require": {Host: "::1", Port: 5432, Database: "p@q", User: "u@x", Password: "a/b", Encryption: Required},
	} {
		if got, err := ParseURL(text); err != nil || got != want {
			t.Errorf("%q: got %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestErrorsOfURLsShowNoPassword(t *testing.T) {
	for text, want := range map[string]string{
		"host=db password=hunter2":                     "begins with postgres://",
		"mysql://u:hunter2@db":                         "begins with postgres://",
		"postgres://u:12/hunter2@db":                   "percent-encoded",
		"postgres://u:12?hunter2@db":                   "percent-encoded",
		"postgres://u:12#hunter2@db":                   "percent-encoded",
		"postgres://u:hunter2%@db":                     "percent-encoded",
		"postgres://u:hunter2@db:0":                    "a port is",
		"postgres://u:hunter2@db:70000":                "a port is",
		"postgres://u:hunter2@/plant":                  "one host",
		"postgres://u:hunter2@a,b/plant":               "one host",
		"postgres://a/plant,postgres://b/plant":        "one host",
		"postgres://u:hunter2@db/a%00b":                "zero character",
		"postgres://db?password=hunter2":               "the only parameter",
		"postgres://db?sslmode=disable&user=hunter2":   "the only parameter",
		"postgres://u:hunter2@db/plant?sslmode=prefer": "does not fall back",
	} {
		if _, err := ParseURL(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	f.Add("postgres://u:p%40@[::1]:1/db?sslmode=disable")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := ParseURL(text)
		if err != nil {
			return
		}
		written := url.URL{Scheme: "postgres", User: url.UserPassword(u.User, u.Password), Host: u.Address(), Path: "/" + u.Database}
		if again, err := ParseURL(written.String()); err == nil && (again.Password != u.Password || again.Port != u.Port || again.Database != u.Database) {
			t.Errorf("%q is %+v, but written again it is %+v", text, u, again)
		}
		if u.Host == "" || u.Port == 0 || strings.Contains(u.User+u.Database, "\x00") {
			t.Errorf("%q is accepted as %+v", text, u)
		}
	})
}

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
