package main

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestReadList(t *testing.T) {
	file := filepath.Join(t.TempDir(), "list")
	read := func(text string) ([]selection, error) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		list, err := readList(file)
		return selections(list), err
	}
	got, err := read("# why\n./b TestOne\n\n./a TestTwo -race\n./b TestThree\n./a TestFour\n")
	want := []selection{
		{folder: "./b", names: []string{"TestOne", "TestThree"}},
		{folder: "./a", race: true, names: []string{"TestTwo"}},
		{folder: "./a", names: []string{"TestFour"}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	if _, err := read("./a TestOne TestTwo\n"); err == nil {
		t.Error("a second test on a line is ignored")
	}
}

// Whoever renames a listed test learns of it from make test, and not only from CI.
func TestListedTestsExist(t *testing.T) {
	t.Chdir("../../..")
	for _, list := range []string{".ci/long-tests", ".ci/copies"} {
		entries, err := readList(list)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range selections(entries) {
			source := testSource(t, s.folder)
			for _, name := range s.names {
				if !strings.Contains(source, "\nfunc "+name+"(") {
					t.Errorf("%s has no %s: correct its line in %s", s.folder, name, list)
				}
			}
		}
	}
}

// testSource returns the text of a folder's test files.
func testSource(t *testing.T, folder string) string {
	files, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}
