package certs

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

const cutShort = "-----BEGIN CERTIFICATE-----\nMIIB\n"

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func fileWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	fixture.WriteFile(t, path, text)
	return path
}

func issue(t *testing.T, issuer *fixture.Issued, name string, isCA bool) *fixture.Issued {
	t.Helper()
	return new(fixture.Issue(t, issuer, x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: isCA}))
}

// run returns the output of a shell command.
func run(t *testing.T, command string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", command, err, &stderr)
	}
	return string(out)
}

// wantProblem checks that found is one problem with a code and texts, or is empty if code is.
func wantProblem(t *testing.T, found []health.Problem, code string, texts ...string) {
	t.Helper()
	if len(found) != min(len(code), 1) || code != "" && found[0].Code != code {
		t.Fatalf("got %+v, want %q", found, code)
	}
	for _, text := range texts {
		if !strings.Contains(found[0].Cause, text) {
			t.Errorf("%q lacks %q", found[0].Cause, text)
		}
	}
}

func TestAnIncompleteChainReplacesOnlyAnInvalidOne(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		root := issue(t, nil, "root", true)
		middle := issue(t, root, "middle", true)
		old := fixture.Issue(t, middle, x509.Certificate{Subject: pkix.Name{CommonName: "old"}, NotAfter: time.Now().Add(time.Hour)})
		fixture.WriteFile(t, old.Cert, textOf(t, old.Cert)+textOf(t, middle.Cert)+cutShort)
		cache := NewCache(quiet, func() {})
		config, err := cache.ServerConfig(configs.TLS{Cert: old.Cert, Key: old.Key})
		must(t, err)
		wantChain := func(name string, length int) {
			t.Helper()
			pair, err := config.GetCertificate(nil)
			must(t, err)
			if got := pair.Leaf.Subject.CommonName; got != name || len(pair.Certificate) != length {
				t.Fatalf("got %s in a chain of %d, want %s in one of %d", got, len(pair.Certificate), name, length)
			}
		}
		renew := func(name, issuers string) {
			next := issue(t, middle, name, false)
			fixture.WriteFile(t, old.Cert, textOf(t, next.Cert)+issuers)
			fixture.WriteFile(t, old.Key, textOf(t, next.Key))
			cache.Reload()
		}
		wantChain("old", 2) // a start uses what it can read
		wantProblem(t, cache.Problems(), "certificate-incomplete", old.Cert, "cannot connect")

		renew("damaged", cutShort+textOf(t, root.Cert))
		wantChain("old", 2)
		wantProblem(t, cache.Problems(), "certificate-incomplete", old.Cert, "stays in use")
		time.Sleep(2 * time.Hour)
		wantChain("damaged", 2)

		renew("joined", strings.TrimSpace(textOf(t, middle.Cert))+textOf(t, root.Cert))
		wantChain("joined", 3)
		wantProblem(t, cache.Problems(), "")

		renew("bundled", "-----BEGIN PKCS7-----\nMIIB\n-----END PKCS7-----\n")
		wantChain("joined", 3)
		wantProblem(t, cache.Problems(), "certificate-incomplete", "openssl pkcs7")
	})
}

func TestAStartSendsAnIssuerThatOnlyGoCannotParse(t *testing.T) {
	leaf := issue(t, nil, "leaf", false)
	negative := run(t, "openssl req -x509 -subj /CN=issuer -set_serial -1 -key "+leaf.Key)
	b, err := pemFiles{certFile: fileWith(t, textOf(t, leaf.Cert)+negative), keyFile: leaf.Key}.read()
	must(t, err)
	if len(b.pair.Certificate) != 2 || !strings.Contains(b.leftOut, "negative serial") {
		t.Errorf("the chain has %d certificates, and the status %q", len(b.pair.Certificate), b.leftOut)
	}
}

func TestTheStatusNamesEachBlockThatACAFileLeavesOut(t *testing.T) {
	ca := issue(t, nil, "ca", true)
	crl := string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: []byte{0}}))
	forMail := run(t, "openssl x509 -addtrust emailProtection -in "+issue(t, nil, "mail", true).Cert)
	file := fileWith(t, textOf(t, ca.Cert)+textOf(t, ca.Key))
	cache := NewCache(quiet, func() {})
	_, err := cache.ServerConfig(configs.TLS{Cert: ca.Cert, Key: ca.Key, ClientCA: file})
	must(t, err)
	wantProblem(t, cache.Problems(), "")

	fixture.WriteFile(t, file, cutShort+crl+forMail+textOf(t, ca.Cert))
	cache.Reload()
	wantProblem(t, cache.Problems(), "ca-left-out", "line 1 of "+file, "line 3 of", "revocation", "line 6 of", `"CN=mail" verify clients`)
}

func TestTrustSettingsCountAsInOpenSSL(t *testing.T) {
	fixture.Slow(t)
	root := issue(t, nil, "root", true)
	middle := issue(t, root, "middle", true)
	leaf := issue(t, middle, "leaf", false)
	chain := []*x509.Certificate{leaf.Pair(t).Leaf, middle.Pair(t).Leaf}
	marked := func(ca *fixture.Issued, flags string) string {
		return run(t, "openssl x509 -trustout -in "+ca.Cert+" "+flags)
	}
	other := textOf(t, issue(t, nil, "other", true).Cert)
	for i, tt := range []struct {
		text             string
		servers, clients bool
	}{
		{marked(root, ""), true, true},
		{marked(root, "-setalias name"), true, true},
		{marked(root, "-addtrust serverAuth"), true, false},
		{marked(root, "-addtrust clientAuth -setalias name"), false, true},
		{marked(root, "-addtrust anyExtendedKeyUsage"), true, true},
		{marked(root, "-addtrust emailProtection"), false, false},
		{marked(root, "-addreject emailProtection"), true, true},
		{marked(root, "-addreject serverAuth"), false, true},
		{marked(root, "-addtrust anyExtendedKeyUsage -addreject clientAuth"), true, false},
		{marked(root, "-addtrust serverAuth -addreject anyExtendedKeyUsage"), false, false},
		{marked(root, "-addreject serverAuth") + textOf(t, root.Cert), false, true},
		{textOf(t, root.Cert) + marked(middle, "-addreject serverAuth"), false, true},
	} {
		file := fileWith(t, tt.text+other)
		cache := NewCache(quiet, func() {})
		client, err := cache.ClientConfig(configs.ClientTLS{Enabled: true, CA: file})
		must(t, err)
		own := issue(t, nil, "own", false)
		listener, err := cache.loadListenerFiles(configs.TLS{Cert: own.Cert, Key: own.Key, ClientCA: file})
		must(t, err)
		_, errUpstream := chain[0].Verify(x509.VerifyOptions{Roots: client.RootCAs, Intermediates: poolOf(chain[1:])})
		verifies := func(purpose string) bool {
			return exec.CommandContext(t.Context(), "openssl", "verify", "-purpose", purpose, "-trusted", file, "-untrusted", middle.Cert, leaf.Cert).Run() == nil
		}
		for name, right := range map[string]bool{
			"an upstream":           (errUpstream == nil) == tt.servers,
			"a host of the cluster": (listener.verifyServer(chain, "") == nil) == tt.servers,
			"a client":              (listener.verifyClient(tls.ConnectionState{PeerCertificates: chain}) == nil) == tt.clients,
			"OpenSSL's peers":       verifies("sslserver") == tt.servers && verifies("sslclient") == tt.clients,
		} {
			if !right {
				t.Errorf("file %d has the wrong result for %s", i, name)
			}
		}
	}
}

func TestTheCommandInAnErrorConvertsTheFile(t *testing.T) {
	fixture.Slow(t)
	leaf := issue(t, nil, "leaf", false)
	const export = "pkcs12 -export -in CERT -inkey KEY -passout pass:word"
	for _, tt := range []struct{ make, role, name string }{
		{"pkey -in KEY -aes256 -passout pass:word", "key", "encrypted"},
		{"ec -in KEY -aes256 -passout pass:word", "key", "encrypted"},
		{"pkey -in KEY -outform DER", "key", "key in DER"},
		{"pkcs8 -topk8 -nocrypt -in KEY -outform DER", "key", "key in DER"},
		{"pkcs8 -topk8 -in KEY -outform DER -passout pass:word", "key", "key in DER"},
		{"x509 -in CERT -outform DER", "cert", "certificate in DER"},
		{"x509 -in CERT -outform DER", "ca", "certificate in DER"},
		{"crl2pkcs7 -nocrl -certfile CERT", "cert", "PKCS#7"},
		{"crl2pkcs7 -nocrl -certfile CERT", "ca", "PKCS#7"},
		{"crl2pkcs7 -nocrl -certfile CERT -outform DER", "cert", "PKCS#7"},
		{export, "cert", "PKCS#12"},
		{export, "key", "PKCS#12"},
		{export + " -legacy", "ca", "PKCS#12"},
	} {
		file := filepath.Join(t.TempDir(), "it's IN a file")
		fixture.WriteFile(t, file, run(t, "openssl "+strings.NewReplacer("CERT", leaf.Cert, "KEY", leaf.Key).Replace(tt.make)))
		load := func(path string) error {
			_, err := map[string]pemFiles{
				"key": {certFile: leaf.Cert, keyFile: path}, "cert": {certFile: path, keyFile: leaf.Key}, "ca": {certFile: path},
			}[tt.role].read()
			return err
		}
		err := load(file)
		if err == nil || !strings.Contains(err.Error(), tt.name) {
			t.Fatalf("%s: got %v, want %q", tt.make, err, tt.name)
		}
		command := regexp.MustCompile(`convert it with: (.*)\)$`).FindStringSubmatch(err.Error())[1]
		// The passphrase is given in place of a person who types it.
		run(t, regexp.MustCompile(`openssl (pkey|pkcs12)`).ReplaceAllString(command, "$0 -passin pass:word"))
		must(t, load(file+".pem"))
	}
}

func TestErrorsSayWhatAFileHoldsInstead(t *testing.T) {
	leaf := issue(t, nil, "leaf", false)
	block := func(kind string) string {
		return fileWith(t, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: []byte{0}})))
	}
	for _, tt := range []struct{ cert, key, want string }{
		{leaf.Key, leaf.Cert, "swapped"},
		{leaf.Cert, leaf.Cert, "no private key"},
		{leaf.Cert, block("OPENSSH PRIVATE KEY"), "ssh-keygen"},
		{leaf.Cert, block("PUBLIC KEY"), "PUBLIC KEY"},
		{block("CERTIFICATE REQUEST"), leaf.Key, "CERTIFICATE REQUEST"},
		{fileWith(t, "\x30\x80\x02\x01\x03\x30\x80"), leaf.Key, "PKCS#12"},
		{fileWith(t, "\xfe\xed\x00"), leaf.Key, "not in PEM format"},
		{fileWith(t, cutShort+textOf(t, issue(t, nil, "issuer", true).Cert)), leaf.Key, "line 1 of"},
		{leaf.Cert, fileWith(t, textOf(t, leaf.Key)[:80]), "cut short"},
		{fileWith(t, strings.Repeat(cutShort, maxListed+5)), "", "nor can 5 more"},
		{fileWith(t, ""), "", "no certificate"},
	} {
		if _, err := (pemFiles{certFile: tt.cert, keyFile: tt.key}).read(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want %q", err, tt.want)
		}
	}
}

func TestAnIncompleteAuthorityIsUsedOnlyAtAStart(t *testing.T) {
	newText := func() string {
		authority, err := enroll.NewAuthority()
		must(t, err)
		return string(authority.PEM())
	}
	file := fileWith(t, newText()+cutShort)
	f, err := OpenAuthorityFile(file, nil, quiet)
	must(t, err)
	wantProblem(t, f.Problems(), "certificate-incomplete", file)
	first := f.certificate.Load()
	for _, tt := range []struct{ text, code string }{{newText() + cutShort, "certificate-incomplete"}, {newText(), ""}} {
		fixture.WriteFile(t, file, tt.text)
		f.Reload()
		wantProblem(t, f.Problems(), tt.code)
		if kept := f.certificate.Load() == first; kept != (tt.code != "") {
			t.Errorf("with the problem %q, the authority is kept: %v", tt.code, kept)
		}
	}
}

func FuzzBinaryForm(f *testing.F) {
	f.Add([]byte("\x30\x80\x02\x01\x03"))
	f.Add([]byte("\x30\xff\x30"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if binaryForm(data) != nil && data[0] != 0x30 {
			t.Errorf("%q is no ASN.1 sequence", data)
		}
	})
}
