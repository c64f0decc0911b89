package configs

import (
	"cmp"

	"github.com/sluicemq/sluice/internal/text/redact"
)

// Login returns the user and password of an upstream of any kind, under whichever names they were given.
func (u Upstream) Login() Login {
	return Login{
		User:         cmp.Or(u.User, u.AccessKey),
		Password:     cmp.Or(u.Password, u.SecretKey),
		PasswordFile: cmp.Or(u.PasswordFile, u.SecretKeyFile),
	}
}

// collectLogins adds the logins of all upstreams to values. At some servers, a user's name is the only credential.
func (c *Config) collectLogins(values *redact.Values) {
	for _, u := range c.Forwarding().Upstreams {
		for _, part := range []string{u.Login().User, u.Login().Password, u.Token} {
			values.Add(part, masked)
		}
	}
}

func (u Upstream) hasPassword() bool { return u.Password != "" || u.PasswordFile != "" }

// A loginKey is one part of a login, with its common name and RocketMQ's.
type loginKey struct {
	name, alias       string
	value, aliasValue *string
}

func (u *Upstream) loginKeys() []loginKey {
	return []loginKey{
		{"user", "access_key", &u.User, &u.AccessKey},
		{"password", "secret_key", &u.Password, &u.SecretKey},
		{"password_file", "secret_key_file", &u.PasswordFile, &u.SecretKeyFile},
	}
}

// overrideLogin lets either name of a login's key replace the other one from a weaker source.
func (c *Config) overrideLogin(key string, u *Upstream) {
	for _, part := range u.loginKeys() {
		name, alias := join(key, part.name), join(key, part.alias)
		switch cmp.Compare(c.Origin(name).Source, c.Origin(alias).Source) {
		case 1:
			*part.aliasValue = ""
			delete(c.files, alias)
		case -1:
			*part.value = ""
			delete(c.files, name)
		}
	}
}

// unifyLogins moves the values of RocketMQ logins to RocketMQ's names, so that replicas compare them whatever they call them.
func (f Forwarding) unifyLogins(values map[string]string) {
	for upstream, u := range f.Upstreams {
		key := f.UpstreamKey(upstream)
		for _, part := range u.loginKeys() {
			if u.Kind == KindRocketMQ && *part.value != "" {
				name, alias := join(key, part.name), join(key, part.alias)
				values[name], values[alias] = values[alias], values[name]
			}
		}
	}
}

// login checks that each part of a login is given once, and that RocketMQ's is complete. Other kinds have their own rules for that.
func (k *checker) login(key string, u Upstream) {
	if u.Kind != KindRocketMQ {
		if u.Password != "" && u.PasswordFile != "" {
			k.failf(key+".password_file", "want password or password_file, not both")
		}
		return
	}
	for _, part := range u.loginKeys() {
		if *part.value != "" && *part.aliasValue != "" {
			k.failf(join(key, part.alias), "is another name for %s; give only one of them", part.name)
		}
	}
	user, password := "user", "password"
	if u.User == "" && !u.hasPassword() {
		user, password = "access_key", "secret_key"
	}
	login := u.Login()
	k.secret(key, user, login.User, password, login.Password, login.PasswordFile)
}
