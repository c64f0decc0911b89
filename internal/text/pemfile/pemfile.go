// Package pemfile parses the text of certificate, key and CA files. Unlike encoding/pem, it reports each block that
// it cannot read, and it knows OpenSSL's trust settings. The SDK imports it, so it leaves text encodings to its callers.
package pemfile

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"regexp"
	"strings"
)

// A Block is one PEM block of a file.
type Block struct {
	// Block is empty if the text is damaged. The Bytes of a certificate are without its trust settings.
	pem.Block
	Line        int               // at which the block begins, from 1
	Certificate *x509.Certificate // nil for another type, or if Err is set
	Err         error             // why the block cannot be read

	settings trustSettings
}

var errDamaged = errors.New("it is cut short or damaged")

var (
	// marker matches the first and the last line of a block, and those of a certificate whose dashes an editor has changed.
	marker = regexp.MustCompile(`^(-----(BEGIN|END)|\p{Pd}+ ?(BEGIN|END) CERTIFICATE)`)
	// endMarker finds where a line must be split, because a file without a final line feed was joined to the next.
	endMarker = regexp.MustCompile(`-----END [^-]+-----`)
)

// Parse returns the blocks of text in their order. It ignores indentation and the text between blocks.
func Parse(text []byte) (blocks []Block) {
	var open []byte // the lines of the current block
	var start, number int
	finish := func() {
		if open != nil {
			blocks = append(blocks, decode(open, start))
			open = nil
		}
	}
	for joined := range strings.Lines(string(text)) {
		number++
		for line := range strings.Lines(endMarker.ReplaceAllString(joined, "$0\n")) {
			line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff"))
			found := marker.FindString(line)
			if strings.Contains(found, "BEGIN") {
				finish() // a block without an end
			}
			if open == nil && found == "" {
				continue
			}
			if open == nil {
				start = number
			}
			open = append(open, line+"\n"...)
			if strings.Contains(found, "END") {
				finish()
			}
		}
	}
	finish()
	return blocks
}

// decode reads the text of one block.
func decode(text []byte, line int) Block {
	damaged := Block{Line: line, Err: errDamaged}
	decoded, _ := pem.Decode(text)
	if decoded == nil {
		return damaged
	}
	b := Block{Block: *decoded, Line: line}
	if !b.IsCertificate() {
		return b
	}
	// OpenSSL puts the trust settings after the certificate.
	var certificate asn1.RawValue
	rest, err := asn1.Unmarshal(b.Bytes, &certificate)
	if err == nil && len(rest) > 0 {
		_, err = asn1.Unmarshal(rest, &b.settings)
	}
	if err != nil {
		return damaged
	}
	b.Bytes = certificate.FullBytes
	b.Certificate, b.Err = x509.ParseCertificate(b.Bytes)
	return b
}

// IsCertificate reports whether b has the type and the length of a certificate, even if Go cannot parse its content.
func (b Block) IsCertificate() bool {
	return b.Type == "CERTIFICATE" || b.Type == "TRUSTED CERTIFICATE" || b.Type == "X509 CERTIFICATE"
}
