package configs

import (
	"slices"
	"strings"
	"testing"
)

func loadPostgres(keys string) (*Config, error) {
	return Loader{}.Parse([]byte("{roles: [sidecar], sidecar: {upstreams: {db: {" + keys + "}}}}"))
}

func TestPostgresUpstreamIsChecked(t *testing.T) {
	const url = `url: "postgres://u@db/plant", `
	for keys, want := range map[string]string{
		url + `table: plant.readings`:                            "",
		url + `statement: "select store($1)", password: hunter2`: "",
		`url: "postgresql://db", user: u, table: t`:              "",
		`table: t`:                               "must be given for kind postgres",
		url:                                      "unless statement is",
		url + `table: t, statement: "select $1"`: "either a table or a statement",
		url + `table: "t; drop table t"`:         "is not a name",
		url + `table: sluice_cursors`:            "is reserved",
		url + `statement: "select $10"`:          "does not use $1",
		url + `table: t, user: v`:                "give only one",
		url + `table: t, token: hunter2`:         "applies only to kind",
		`url: "postgres://db", table: t`:         "here or in the url",
		`url: "postgres://u:hunter2@db", password: p, table: t`:                        "give only one",
		`url: "postgres://u@db?passfile=hunter2", table: t`:                            "passfile is not supported",
		`url: "postgres://u@db?sslrootcert=a", table: t, tls: {ca: b}`:                 "give only one",
		`url: "postgres://u@db?sslcert=a", table: t`:                                   "both cert and key",
		`url: "postgres://u@a:1,[::1]:2/plant?target_session_attrs=primary", table: t`: "",
		`url: "postgres://u@db?sslmode=disable", table: t, tls: {enabled: true}`:       "sslmode=disable",
		`url: "kafka://a", table: t`:                                                   "applies only to kind postgres",
	} {
		_, err := loadPostgres(keys)
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%s: got %v, want %q", keys, err, want)
		}
	}
}

func TestSSLModeImpliesTLS(t *testing.T) {
	c, err := loadPostgres(`url: "postgres://u@db?sslmode=verify-full", table: t, tls: {ca: ca.pem}`)
	if err != nil || !c.Sidecar.Upstreams["db"].TLS.Enabled {
		t.Errorf("TLS is not enabled: %v", err)
	}
}

func TestOverlayCannotSetSQL(t *testing.T) {
	for _, keys := range []string{`statement: "select $1"`, `table: other`, `url: "postgres://u@other"`, `url: "postgres://u@db?sslrootcert=/etc/shadow"`} {
		err := Overlay{Name: "overlay", Text: "sidecar: {upstreams: {db: {" + keys + "}}}"}.Check()
		if err == nil || !strings.Contains(err.Error(), "an overlay can set only") {
			t.Errorf("%s: got %v", keys, err)
		}
	}
}

func TestFilesOfADatabaseURLAreWatched(t *testing.T) {
	c, err := loadPostgres(`url: "postgres://u@db?channel_binding=require&sslrootcert=/ca.pem&sslcert=/c.pem&sslkey=/k.pem", table: t`)
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Sidecar.Upstreams["db"].TLS; got != (ClientTLS{true, "/ca.pem", "/c.pem", "/k.pem"}) || !slices.Contains(c.Files(), "/ca.pem") {
		t.Errorf("got %+v and the files %q", got, c.Files())
	}
}

func TestPasswordParameterIsMasked(t *testing.T) {
	const want = "postgres://db/plant?user=u&password=" + masked + "&sslmode=require"
	if got := withoutSecrets("postgres://db/plant?user=u&password=hunter2,x&sslmode=require"); got != want {
		t.Errorf("got %s", got)
	}
}
