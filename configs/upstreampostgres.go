package configs

import (
	"cmp"

	"github.com/sluicemq/sluice/upstream/postgres/pgtarget"
)

// completePostgres moves the files that a URL names to the keys of tls, so that they are checked and watched as those are.
func (c *Config) completePostgres(key string, u *Upstream) {
	url, err := pgtarget.ParseURL(u.URL)
	if err != nil || url.Encryption != pgtarget.Required {
		return
	}
	if u.TLS.CA == "" && url.CA != "" {
		c.files[key+".tls.ca"] = lookAt(url.CA)
	}
	u.TLS.CA, u.TLS.Cert, u.TLS.Key = cmp.Or(u.TLS.CA, url.CA), cmp.Or(u.TLS.Cert, url.Cert), cmp.Or(u.TLS.Key, url.Key)
	if u.TLS.CA+u.TLS.Cert != "" && !c.given(key+".tls.enabled") {
		u.TLS.Enabled = true
	}
}

func (k *checker) postgres(key string, u Upstream) {
	switch url, err := pgtarget.ParseURL(u.URL); {
	case u.URL == "":
		k.failf(key+".url", "must be given for kind %s, such as %s", u.Kind, pgtarget.Example)
	case err != nil:
		k.failf(key+".url", "%s", err)
	case url.User == "" && u.User == "":
		k.failf(key+".user", "must be given, here or in the url")
	case url.User != "" && u.User != "":
		k.failf(key+".user", "the url has a user too; give only one")
	case url.Password != "" && u.hasPassword():
		k.failf(key+".url", "has a password, and so has password or password_file; give only one")
	case url.Encryption == pgtarget.Disabled && u.TLS.Enabled:
		k.failf(key+".tls.enabled", "is true, but the url has sslmode=disable")
	case cmp.Or(url.CA, u.TLS.CA) != u.TLS.CA, cmp.Or(url.Cert, u.TLS.Cert) != u.TLS.Cert, cmp.Or(url.Key, u.TLS.Key) != u.TLS.Key:
		k.failf(key+".tls", "names another file than the url does; give only one")
	}
	switch {
	case u.Table != "" && u.Statement != "":
		k.failf(key+".statement", "want either a table or a statement")
	case u.Statement != "":
		if err := pgtarget.CheckStatement(u.Statement); err != nil {
			k.failf(key+".statement", "%s", err)
		}
	case u.Table == "":
		k.failf(key+".table", "must be given for kind %s, unless statement is", u.Kind)
	default:
		if _, err := pgtarget.ParseTable(u.Table); err != nil {
			k.failf(key+".table", "%s", err)
		}
	}
}
