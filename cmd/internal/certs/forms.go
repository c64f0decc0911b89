package certs

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/pemfile"
	"github.com/sluicemq/sluice/internal/text/shell"
)

// A form is a kind of file that Sluice does not read, with the command that converts IN to the PEM file OUT.
type form struct{ name, command string }

var (
	encryptedKey   = &form{"a key that is encrypted with a passphrase", "openssl pkey -in IN -out OUT"}
	openSSHKey     = &form{"a key in OpenSSH's format, which ssh-keygen can convert if it is RSA or ECDSA", "cp -p IN OUT && ssh-keygen -p -N '' -m PKCS8 -f OUT"}
	derKey         = &form{"a key in DER format", "openssl pkey -inform DER -in IN -out OUT"}
	derCertificate = &form{"a certificate in DER format", "openssl x509 -inform DER -in IN -out OUT"}
	pkcs7          = &form{"a PKCS#7 bundle", "openssl pkcs7 -print_certs -in IN -out OUT"}
	derPKCS7       = &form{"a PKCS#7 bundle in DER format", "openssl pkcs7 -print_certs -inform DER -in IN -out OUT"}
	pkcs12         = &form{"a PKCS#12 archive", "openssl pkcs12 -nodes -in IN -out OUT || openssl pkcs12 -legacy -nodes -in IN -out OUT"}
)

// explain returns the name of the form, and the command for the file at path.
func (f *form) explain(path string) string {
	command := strings.NewReplacer("IN", shell.Quote(path), "OUT", shell.Quote(path+".pem")).Replace(f.command)
	return fmt.Sprintf("%s (convert it with: %s)", f.name, command)
}

// keyForm returns the form of a private key, or nil for a plain one.
func keyForm(b pemfile.Block) *form {
	switch {
	case b.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED"):
		return encryptedKey
	case b.Type == "OPENSSH PRIVATE KEY":
		return openSSHKey
	}
	return nil
}

// binaryForm tells the binary forms apart by the first element of their ASN.1 sequence. It returns nil for other data.
func binaryForm(data []byte) *form {
	const integer, identifier = 0x02, 0x06
	content := sequenceContent(data)
	inner := sequenceContent(content)
	switch _, err := x509.ParseCertificate(data); {
	case err == nil:
		return derCertificate
	case bytes.HasPrefix(content, []byte{integer, 1, 3}): // the version
		return pkcs12
	case bytes.HasPrefix(content, []byte{integer, 1}), bytes.HasPrefix(inner, []byte{identifier}): // a version, or a cipher
		return derKey
	case bytes.HasPrefix(content, []byte{identifier}):
		return derPKCS7
	}
	return nil
}

// sequenceContent returns what follows the header of an ASN.1 sequence, or nil. Unlike encoding/asn1, it accepts the
// indefinite length that some programs write into PKCS#7 and PKCS#12.
func sequenceContent(data []byte) []byte {
	const sequence, longLength = 0x30, 0x80
	if len(data) < 2 || data[0] != sequence {
		return nil
	}
	header := 2 + max(int(data[1])-longLength, 0)
	return data[min(header, len(data)):]
}

// lacks returns the error for a file without a certificate or without a private key. It says what the file has instead.
func (f pemFile) lacks(what string) error {
	missing := fmt.Sprintf("%s holds no %s in PEM format", f.path, what)
	if form := binaryForm(f.data); form != nil {
		return fmt.Errorf("%s, but %s", missing, form.explain(f.path))
	}
	if faults := f.list(f.unreadable); faults != "" {
		return errors.New(faults)
	}
	if len(f.blocks) == 0 {
		return errors.New(missing)
	}
	if slices.ContainsFunc(f.blocks, func(b pemfile.Block) bool { return isKey(b) || b.IsCertificate() }) {
		return fmt.Errorf("%s, but a block %.40q; check whether the certificate and the key are swapped", missing, f.blocks[0].Type)
	}
	return fmt.Errorf("%s, but a block %.40q", missing, f.blocks[0].Type)
}
