package passwd

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// mosquitto_passwd 2.0.11 has made these of the password "secret".
const (
	pbkdf2Hash = "$7$101$NdSLY0b9G2eh083B$loGdiDIVm5KRbbxOdbdnn/OiGbcxREAXDUCPEN7HxdyIHEqenIt1dJxKNlTvPWP1jgwuyPH8J0UlfDiq0bFVGQ=="
	sha512Hash = "$6$biV3ndXG9fKMXICY$ZOcxYQvw6/EMRtmE7DBmTQqg8SEcd2P9rjJ4CU0SaPNxVY+9VVn+tmUV40+gAlQdGhcrBc69eD7GcwxZsGu5Pg=="
)

func TestHashMatchesOnlyItsPassword(t *testing.T) {
	for _, text := range []string{pbkdf2Hash, sha512Hash} {
		h, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		for _, password := range []string{"", "secret", text, "secret", "Secret", "secret\n"} {
			if got := h.Matches(password); got != (password == "secret") {
				t.Errorf("%s matches %q: %t", text, password, got)
			}
		}
	}
}

func TestUnusableHashesAreNoPasswords(t *testing.T) {
	for text, want := range map[string]bool{
		pbkdf2Hash[:60]: true, strings.Replace(pbkdf2Hash, "$101$", "$999999999$", 1): true, "$argon2id$v=19$m=47104,t=1,p=1$c2FsdA$c3Vt": true,
		"$2y$10$abcdefghijklmnopqrstuv": true, "$7$up": false, "pa$$word": false, "": false,
	} {
		if _, err := Parse(text); err == nil || IsHash(text) != want {
			t.Errorf("%q: got %v, and IsHash is not %t", text, err, want)
		}
	}
}

func TestParseFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "passwd")
	fixture.WriteFile(t, path, "\ufeff# note: old\r\n\r\n a b :"+pbkdf2Hash+" \r\nno entry\nü:"+sha512Hash)
	got, err := ReadFile(path)
	if want := map[string]string{"a b": pbkdf2Hash, "ü": sha512Hash}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v and %v", got, err)
	}
	for text, want := range map[string]string{
		"": "no line", "a:plain-secret": `line 1: user "a"`, ":" + sha512Hash: "no user name", strings.Repeat("a:"+sha512Hash+"\n", 2): "line 2",
	} {
		if _, err := parseFile(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "plain-secret") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzParseFile(f *testing.F) {
	f.Add("a:" + pbkdf2Hash + "\nb:" + sha512Hash + ":more\n")
	f.Fuzz(func(t *testing.T, text string) {
		hashes, _ := parseFile(text)
		for name, hash := range hashes {
			if _, err := Parse(hash); err != nil || name == "" || !IsHash(hash) {
				t.Errorf("%q has the hash %q: %v", name, hash, err)
			}
		}
	})
}
