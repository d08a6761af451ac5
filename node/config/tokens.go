package config

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/rlserver/rlserver/proxy/token"
)

// Tokens holds --jwks, --jwt-issuer and --jwt-audience.
type Tokens struct{ Keys, Issuer, Audience string }

// Audiences returns the names in --jwt-audience.
func (t Tokens) Audiences() []string { return splitList(t.Audience) }

// Check refuses settings that do not fit together. It reads no file.
func (t Tokens) Check() error {
	if t == (Tokens{}) {
		return nil
	}
	if t.Keys == "" || t.Issuer == "" || len(t.Audiences()) == 0 {
		return fmt.Errorf("--jwks, --jwt-issuer and --jwt-audience are needed together, got %q, %q and %q",
			t.Keys, t.Issuer, t.Audience)
	}
	address, err := url.Parse(t.Keys)
	isURL := err == nil && token.IsURL(t.Keys) && address.Host != ""
	if strings.Contains(t.Keys, "://") && !isURL {
		return fmt.Errorf("--jwks must be a file, or a URL that begins with https:// or http://, got %q", t.Keys)
	}
	return nil
}

func (c *Config) checkTokens() error {
	if err := c.Tokens.Check(); err != nil || c.Tokens.Keys == "" || token.IsURL(c.Tokens.Keys) {
		return err
	}
	if err := token.CheckFile(c.Tokens.Keys); err != nil {
		return fmt.Errorf("--jwks: %w", err)
	}
	return nil
}
