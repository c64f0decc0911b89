package configs

import "github.com/sluicemq/sluice/internal/delivery/pgtarget"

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
