package pgtarget

import (
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestParseURL(t *testing.T) {
	db, socket := []Host{{"db", 5432}}, []Host{{"/var/lib/postgresql", 5432}}
	for text, want := range map[string]URL{
		"postgres://db":  {Hosts: db},
		"postgresql://":  {Hosts: []Host{{defaultSocketDir, 5432}}},
		"postgres://db?": {Hosts: db},
		" POSTGRESQL://u@DB:6432/Plant?sslmode=disable\n":    {Hosts: []Host{{"db", 6432}}, Database: "Plant", User: "u", Encryption: Disabled},
		"postgres://u%40x:a%2Fb@[::1]/p%40q?sslmode=require": {Hosts: []Host{{"::1", 5432}}, Database: "p@q", User: "u@x", Password: "a/b", Encryption: Required},
		"postgres://u:a@b:c+@[fe80::1%25eth0]:1":             {Hosts: []Host{{"fe80::1%eth0", 1}}, User: "u", Password: "a@b:c+"},

		"postgres://a:123,[::1],b:456/p?target_session_attrs=any": {Hosts: []Host{{"a", 123}, {"::1", 5432}, {"b", 456}}, Database: "p", Writable: true},
		"postgres:///p?host=a,b&port=5433":                        {Hosts: []Host{{"a", 5433}, {"b", 5433}}, Database: "p", Writable: true},
		"postgres://db?target_session_attrs=primary":              {Hosts: db, Writable: true},
		"postgres:///p?host=/var/lib/postgresql":                  {Hosts: socket, Database: "p"},
		"postgres://%2Fvar%2Flib%2Fpostgresql/p":                  {Hosts: socket, Database: "p"},
		"postgres://a@db/b?user=u&password=x+y&dbname=p":          {Hosts: db, Database: "p", User: "u", Password: "x+y"},

		"postgres://db?options=-c%20search_path%3Dplant":                                         {Hosts: db, Options: "-c search_path=plant"},
		"postgres://db?connect_timeout=10&application_name=shop&keepalives=1&gssencmode=disable": {Hosts: db, Application: "shop", ConnectTimeout: 10 * time.Second},
		"postgres://db?channel_binding=require":                                                  {Hosts: db, ChannelBinding: "require", Encryption: Required},
		"postgres://db?sslrootcert=system":                                                       {Hosts: db, Encryption: Required},
		"postgres://db?sslmode=prefer":                                                           {Hosts: db, Encryption: Preferred},
		"postgres://db?sslmode=allow":                                                            {Hosts: db, Encryption: Allowed},
		"postgres://db?sslmode=prefer&sslrootcert=a":                                             {Hosts: db, Encryption: Required, CA: "a"},
		"postgres://db?sslrootcert=/ca.pem&sslmode=disable":                                      {Hosts: db, Encryption: Disabled},
		"postgres://db?sslmode=verify-ca&sslrootcert=a&sslcert=b&sslkey=c%20d&":                  {Hosts: db, Encryption: Required, CA: "a", Cert: "b", Key: "c d"},
	} {
		if got, err := ParseURL(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestErrorsOfURLsShowNoPassword(t *testing.T) {
	for text, want := range map[string]string{
		"host=db password=hunter2":                              "begins with postgres://",
		"mysql://u:hunter2@db":                                  "begins with postgres://",
		"postgres://u:12/hunter2@db":                            "percent-encoded",
		"postgres://u:12?hunter2@db":                            "percent-encoded",
		"postgres://u:12#hunter2@db":                            "percent-encoded",
		"postgres://u:hunter2%@db":                              "percent-encoded",
		"postgres://db?password=a&hunter2=b":                    "percent-encoded",
		"postgres://a/plant,postgres://b/plant":                 "want one URL",
		"postgres://u:hunter2@db:0":                             "a port is",
		"postgres://u:hunter2@db:70000":                         "a port is",
		"postgres://u:hunter2@a, b/plant":                       "each host",
		"postgres://u:hunter2@a,/plant":                         "each host",
		"postgres://u:hunter2@/plant?host=a,b&port=1,2,3":       "one for each host",
		"postgres://u:hunter2@db/a%00b":                         "zero character",
		"postgres://db?service=hunter2":                         "service is not supported",
		"postgres://u:hunter2@db/plant?sslmode=on":              "want sslmode=",
		"postgres://db?target_session_attrs=standby":            "Sluice writes",
		"postgres://db?channel_binding=require&sslmode=disable": "needs TLS",
	} {
		if _, err := ParseURL(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	f.Add("postgres://u:p%40@[::1]:1,b/db?sslmode=disable")
	f.Add("postgres:///db?host=/tmp&port=1&options=a")
	f.Fuzz(func(t *testing.T, text string) {
		u, err := ParseURL(text)
		if err != nil {
			return
		}
		if len(u.Hosts) == 0 || strings.Contains(u.User+u.Database+u.Options+u.Application+u.Address(), "\x00") {
			t.Fatalf("%q is accepted as %+v", text, u)
		}
		// Each earlier release has read a URL with one host as net/url does.
		old, err := url.Parse(strings.TrimSpace(text))
		if err != nil || old.RawQuery != "" || len(u.Hosts) > 1 || u.Hosts[0].IsSocket() {
			return
		}
		password, _ := old.User.Password()
		if u.User != old.User.Username() || u.Password != password || u.Database != strings.TrimPrefix(old.Path, "/") || u.Hosts[0].Name != strings.ToLower(old.Hostname()) {
			t.Errorf("%q is %+v", text, u)
		}
	})
}
