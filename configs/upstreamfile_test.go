package configs

import (
	"strings"
	"testing"
)

func loadDirectory(keys string) (*Config, error) {
	return Loader{}.Parse([]byte("{roles: [sidecar], data: /var/lib/sluice, sidecar: {upstreams: {disk: {" + keys + "}}}}"))
}

func TestURLsOfDirectories(t *testing.T) {
	for url, want := range map[string]string{
		"file:///srv/pictures/":         "/srv/pictures",
		"FILE://localhost/srv/a%20b":    "/srv/a b",
		"file:///srv/my pictures,old":   "/srv/my pictures,old",
		"file:///var/lib/sluice/photos": "/var/lib/sluice/photos",
	} {
		c, err := loadDirectory(`url: "` + url + `"`)
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		u := c.Sidecar.Upstreams["disk"]
		if got, _ := u.Directory(); got != want || u.Kind != KindFile {
			t.Errorf("%s: got %q of kind %s, want %q", url, got, u.Kind, want)
		}
	}
}

func TestDirectoryUpstreamIsChecked(t *testing.T) {
	for keys, want := range map[string]string{
		`kind: file`:                               "three slashes",
		`url: "file://srv/pictures"`:               "three slashes",
		`kind: file, url: /srv/pictures`:           "three slashes",
		`url: "file:///srv/100%"`:                  "%25",
		`url: "file:///srv/a#b"`:                   "%23",
		`url: "file:///"`:                          "contains the data directory",
		`url: "file:///var/lib/sluice"`:            "contains the data directory",
		`url: "file:///srv/a", daily_budget: 1MiB`: "no effect on a directory",
		`url: "file:///srv/a", user: u`:            "no effect on a directory",
		`url: "file:///srv/a", table: t`:           "applies only to kind postgres",
	} {
		_, err := loadDirectory(keys)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", keys, err, want)
		}
	}
}

func TestOverlayCannotChooseADirectory(t *testing.T) {
	for _, keys := range []string{`url: "file:///etc"`, `kind: file`} {
		err := Overlay{Name: "overlay", Text: "sidecar: {upstreams: {disk: {" + keys + "}}}"}.Check()
		if err == nil || !strings.Contains(err.Error(), "an overlay can set only") {
			t.Errorf("%s: got %v", keys, err)
		}
	}
}
