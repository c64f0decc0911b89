package configs

import (
	"errors"
	"net/url"
	"path/filepath"
	"strings"
)

// Directory returns the clean, absolute path in the URL of an upstream of kind file.
func (u *Upstream) Directory() (string, error) {
	parsed, err := url.Parse(strings.TrimSpace(u.URL))
	switch {
	case err != nil || strings.ContainsAny(u.URL, "?#"):
		return "", errors.New("want a URL such as file:///srv/pictures; write %, ? and # in a path as %25, %3F and %23")
	case parsed.Scheme != "file" || parsed.User != nil || parsed.Host != "" && parsed.Host != "localhost" || !filepath.IsAbs(parsed.Path):
		return "", errors.New("want file:// and an absolute path on this host, with three slashes, as in file:///srv/pictures")
	}
	return filepath.Clean(parsed.Path), nil
}

func (k *checker) directory(key string, u Upstream) {
	dir, err := u.Directory()
	if err != nil {
		k.failf(key+".url", "%s", err)
		return
	}
	// An edge's id names a subdirectory, which must not be one of the process's own.
	data, _ := filepath.Abs(k.c.Data)
	if rest, err := filepath.Rel(dir, data); err == nil && filepath.IsLocal(rest) {
		k.failf(key+".url", "%s contains the data directory; give the files a directory of their own", dir)
	}
	for _, name := range []string{"user", "password", "password_file", "tls.enabled", "daily_budget"} {
		if k.c.given(join(key, name)) {
			k.failf(join(key, name), "has no effect on a directory")
		}
	}
}
