// Package docs runs the examples in docs/ and checks the links in all Markdown files.
//
// A new tutorial needs a line in TestTutorials.
package docs
