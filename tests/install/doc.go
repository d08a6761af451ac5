// Package install tests the ways to install rlserver outside its checkout: go get, go install and
// the Debian package.
package install
