package token

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/MicahParks/jwkset"
	"github.com/MicahParks/keyfunc/v3"
	"github.com/golang-jwt/jwt/v5"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rlserver/rlserver/internal/base/input"
)

const (
	fetchInterval = 5 * time.Minute
	retryInterval = 10 * time.Second // while there are no keys
	fetchTimeout  = 10 * time.Second

	// cachedUsers is the number of tokens whose signatures need no second check.
	cachedUsers = 100_000
)

// keySet is one answer of the provider. Its cache ends with it, so a key that is withdrawn takes its tokens along.
type keySet struct {
	text   []byte
	lookup jwt.Keyfunc
	users  *lru.Cache[[sha256.Size]byte, signedIn] // by cacheKey
}

func (k *keySet) recall(id [sha256.Size]byte) (signedIn, bool) {
	if k == nil {
		return signedIn{}, false
	}
	return k.users.Get(id)
}

// IsURL reports whether a value of Config.Keys is a URL, and not a file.
func IsURL(keys string) bool {
	return strings.HasPrefix(keys, "https://") || strings.HasPrefix(keys, "http://")
}

// CheckFile returns why a file is not a key set.
func CheckFile(name string) error {
	_, err := New(Config{Keys: name}).fetch(context.Background())
	return err
}

// Follow fetches the keys again and again, until ctx ends. It calls fetched after each attempt. keyfunc could
// fetch them too, but would let a token with an unknown key wait for that.
func (v *Verifier) Follow(ctx context.Context, fetched func(error)) {
	for {
		wanted := v.wanted.Next()
		keys, err := v.fetch(ctx)
		if ctx.Err() != nil {
			return
		}
		problem, pause := "", fetchInterval
		switch old := v.keys.Load(); {
		case err != nil:
			problem = fmt.Sprintf("%.300s", err)
		case old == nil || !bytes.Equal(old.text, keys.text):
			v.keys.Store(keys)
		}
		v.fetchErr.Store(&problem)
		fetched(err)
		if v.keys.Load() == nil {
			pause = retryInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-wanted:
		}
	}
}

func (v *Verifier) fetch(ctx context.Context) (*keySet, error) {
	file, err := v.read(ctx)
	if err != nil {
		return nil, err
	}
	var set jwkset.JWKSMarshal
	if err := json.Unmarshal(file.Text, &set); err != nil {
		return nil, fmt.Errorf(`%s is not a key set, which is JSON of the form {"keys": [...]}: %w`, v.name(), err)
	}
	storage, usable := jwkset.NewMemoryStorage(), false
	for _, text := range set.Keys {
		// A set may have keys of unknown kinds, and certificates that Go refuses. These options also leave out shared secrets.
		text.X5C = nil
		key, err := jwkset.NewJWKFromMarshal(text, jwkset.JWKMarshalOptions{}, jwkset.JWKValidateOptions{SkipAll: true})
		if err == nil && text.USE != jwkset.UseEnc && storage.KeyWrite(ctx, key) == nil {
			usable = true
		}
	}
	if !usable {
		return nil, fmt.Errorf("%s has no public key for signatures; want what the provider calls jwks_uri", v.name())
	}
	finder, finderErr := keyfunc.New(keyfunc.Options{Storage: storage})
	users, usersErr := lru.New[[sha256.Size]byte, signedIn](cachedUsers)
	if err := errors.Join(finderErr, usersErr); err != nil {
		return nil, err
	}
	return &keySet{text: file.Text, lookup: finder.Keyfunc, users: users}, nil
}

// name returns the file, or the URL without a password.
func (v *Verifier) name() string {
	if address, err := url.Parse(v.cfg.Keys); err == nil && IsURL(v.cfg.Keys) {
		return address.Redacted()
	}
	return v.cfg.Keys
}

func (v *Verifier) read(ctx context.Context) (input.File, error) {
	if !IsURL(v.cfg.Keys) {
		return input.ReadFile(v.cfg.Keys)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, v.cfg.Keys, nil)
	if err != nil {
		return input.File{}, err
	}
	response, err := (&http.Client{Transport: v.cfg.Transport, Timeout: fetchTimeout}).Do(request)
	if err != nil {
		return input.File{}, err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	switch {
	case response.StatusCode != http.StatusOK:
		return input.File{}, fmt.Errorf("%s answers with the status %d", v.name(), response.StatusCode)
	case request.URL.Scheme == "https" && response.Request.URL.Scheme != "https":
		return input.File{}, fmt.Errorf("%s redirects to a URL without TLS", v.name())
	}
	return input.Read(response.Body, v.name())
}
