package certs

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/text/pemfile"
	"github.com/sluicemq/sluice/internal/text/textfile"
)

// maxListed bounds the blocks of one file that an error or a problem names.
const maxListed = 100

// A pemFile is the content of one file.
type pemFile struct {
	path   string
	data   []byte
	blocks []pemfile.Block
}

func readFile(path string) (pemFile, error) {
	data, err := textfile.ReadBytes(path)
	if err != nil {
		return pemFile{}, err
	}
	text, err := textfile.Decode(data)
	if err != nil && binaryForm(data) == nil { // the caller explains a known form
		return pemFile{}, fmt.Errorf("%s is not in PEM format: %w", path, err)
	}
	return pemFile{path, data, pemfile.Parse(text)}, nil
}

// list names the blocks for which fault returns an error, with that error. It returns "" if there are none.
func (f pemFile) list(fault func(pemfile.Block) error) string {
	var lines []string
	for _, b := range f.blocks {
		if err := fault(b); err != nil {
			lines = append(lines, fmt.Sprintf("the block at line %d of %s cannot be used: %v", b.Line, f.path, err))
		}
	}
	if more := len(lines) - maxListed; more > 0 {
		lines = append(lines[:maxListed], fmt.Sprintf("nor can %d more", more))
	}
	return strings.Join(lines, "; ")
}

// unreadable returns why the certificates that b may hold cannot be read, or nil.
func (f pemFile) unreadable(b pemfile.Block) error {
	if b.Type == "PKCS7" {
		return errors.New("it is " + pkcs7.explain(f.path))
	}
	return b.Err
}

func (f pemFiles) read() (*bundle, error) {
	if f.keyFile == "" {
		b, err := f.readCAs()
		if err != nil {
			return nil, fmt.Errorf("cannot load the CA: %w", err)
		}
		return b, nil
	}
	b, err := f.readChain()
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate %s with the key %s: %w", f.certFile, f.keyFile, err)
	}
	return b, nil
}

// readChain returns as much of a chain as it can read. It fails only without the leaf or its key.
func (f pemFiles) readChain() (*bundle, error) {
	file, err := readFile(f.certFile)
	if err != nil {
		return nil, err
	}
	// An issuer that only Go cannot parse stays in the chain, because other clients may need it.
	chain := slices.DeleteFunc(slices.Clone(file.blocks), func(b pemfile.Block) bool { return !b.IsCertificate() })
	if len(chain) == 0 {
		return nil, file.lacks("certificate")
	}
	key, err := readKey(f.keyFile)
	if err != nil {
		return nil, err
	}
	b := &bundle{blocks: chain[1:], leftOut: file.list(file.unreadable), digest: sha256.Sum256(file.data)}
	var text []byte
	for _, block := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: block.Bytes})...)
		if block.Certificate != nil {
			b.certs = append(b.certs, block.Certificate)
		}
	}
	pair, err := tls.X509KeyPair(text, key)
	if err != nil && b.leftOut != "" { // perhaps the leaf
		return nil, fmt.Errorf("%s; %w", b.leftOut, err)
	} else if err != nil {
		return nil, err
	}
	b.pair = &pair
	b.serverRoots = pemfile.Pool(b.blocks, pemfile.Servers)
	return b, nil
}

// readKey returns the first private key of a file, as PEM.
func readKey(path string) ([]byte, error) {
	file, err := readFile(path)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(file.blocks, isKey)
	if i < 0 {
		return nil, file.lacks("private key")
	}
	if form := keyForm(file.blocks[i]); form != nil {
		return nil, fmt.Errorf("%s holds %s", path, form.explain(path))
	}
	return pem.EncodeToMemory(&file.blocks[i].Block), nil
}

func isKey(b pemfile.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") }

// readCAs returns the CAs that it can read and may trust. It fails only if there are none.
func (f pemFiles) readCAs() (*bundle, error) {
	file, err := readFile(f.certFile)
	if err != nil {
		return nil, err
	}
	purpose, peers := pemfile.Servers, "servers"
	if f.forClients {
		purpose, peers = pemfile.Clients, "clients"
	}
	b := &bundle{blocks: file.blocks, digest: sha256.Sum256(file.data)}
	b.leftOut = file.list(func(block pemfile.Block) error {
		switch {
		case block.Type == "X509 CRL":
			return errors.New("it is a revocation list, and Sluice checks none")
		case block.Certificate == nil:
			return file.unreadable(block)
		case block.Rejects(purpose):
			return fmt.Errorf("its trust settings do not let %q verify %s", block.Certificate.Subject, peers)
		}
		b.certs = append(b.certs, block.Certificate)
		return nil
	})
	if len(b.certs) == 0 && b.leftOut != "" {
		return nil, errors.New(b.leftOut)
	} else if len(b.certs) == 0 {
		return nil, file.lacks("certificate")
	}
	b.serverRoots = pemfile.Pool(b.blocks, pemfile.Servers)
	b.clientRoots = pemfile.Pool(b.blocks, pemfile.Clients)
	return b, nil
}
