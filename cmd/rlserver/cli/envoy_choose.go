package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// domainChoice holds the texts that `rlserver envoy` takes from its files.
type domainChoice struct {
	texts   domainTexts
	size    int              // of the texts when they are joined
	taken   map[string]bool  // the names of their domains
	damaged map[string]error // by domain name: the mistake for which an optional text was skipped
}

// chooseDomains takes all texts that are not optional, and fails if they have a mistake. Then it adds
// each optional text that is valid and has only new domains. skipped has the reasons for the
// others, also after an error.
func chooseDomains(paths []string, files []domainFile) (c *domainChoice, skipped []string, err error) {
	c = &domainChoice{taken: map[string]bool{}, damaged: map[string]error{}}
	var required, optional domainTexts
	for _, file := range files {
		for _, text := range file.unpack() {
			switch {
			case text.unusable != "":
				skipped = append(skipped, text.unusable)
			case text.optional:
				optional = append(optional, text)
			default:
				required = append(required, text)
			}
		}
	}
	if len(required) > 0 {
		domains, _, err := required.parse(anyBounds())
		if err != nil {
			return nil, skipped, err
		}
		c.take(required, domains)
	}
	for _, text := range optional {
		if err := c.takeOptional(text); err != nil {
			skipped = append(skipped, err.Error())
		}
	}
	switch where := describePaths(paths); {
	case len(files) == 0:
		return nil, skipped, fmt.Errorf("there is no *.yaml or *.yml file in %s, nor any other file", where)
	case len(c.texts) == 0:
		return nil, skipped, fmt.Errorf("there is no domain in %s", where)
	}
	return c, skipped, nil
}

func describePaths(paths []string) string {
	if text := strings.Join(paths, ", "); text != "-" {
		return text
	}
	return "standard input"
}

func (c *domainChoice) take(texts domainTexts, domains []*envoyconfig.Domain) {
	c.texts = append(c.texts, texts...)
	for _, text := range texts {
		c.size += text.size()
	}
	for _, d := range domains {
		c.taken[d.Name] = true
	}
}

// domainName finds the names of domains in a text that cannot be parsed.
var domainName = regexp.MustCompile(`(?m)(?:^|[{,\s])["']?domain["']?\s*:\s*["']?([^\s"',}]+)`)

// takeOptional takes a text, or returns why it must be skipped.
func (c *domainChoice) takeOptional(text domainFile) error {
	texts := domainTexts{text}
	domains, _, err := texts.parse(anyBounds())
	if err == nil && c.size+text.size() > maxDomainBytes {
		err = errTooManyBytes(text.name)
	}
	if err != nil {
		for _, match := range domainName.FindAllStringSubmatch(text.text, -1) {
			c.damaged[match[1]] = err
		}
		return err
	}
	if len(domains) == 0 {
		return errors.New(text.name + " has no domain")
	}
	for _, d := range domains {
		if c.taken[d.Name] {
			return fmt.Errorf("%s repeats the domain %q", text.name, d.Name)
		}
	}
	c.take(texts, domains)
	return nil
}
