// Package docs runs the examples in docs/ and checks every link to the manual.
//
// TestTutorials finds a new page by itself, and its comment describes the format of the examples.
package docs
