// Package docs runs the examples in docs/ and checks every link to the manual.
//
// A new tutorial needs a line in TestTutorials.
package docs
