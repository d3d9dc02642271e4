package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const pageIntroduction = "# Settings\n\n" +
	"[Configuration](../operate/configuration.md) says how to set and change these. If a row has a second key that ends in\n" +
	"`_file`, you may put the value into a file, and name that instead. weir reads the file again when it changes.\n" +
	"The [glossary](glossary.md) explains weir's own words, such as lane, item and tenant.\n"

// Page is the manual's list of settings. Unlike Table, it has one row for a secret and its file, and one for a setting
// that is the same in three or more types of lane.
func Page(rows []Row) string {
	var headings []string
	tables := map[string]string{}
	sharedKeys := map[string][]string{}
	sharedTable := ""
	for i, r := range rows {
		if r.SecretFile {
			continue
		}
		heading := headingOf(r.Path)
		if !slices.Contains(headings, heading) {
			headings = append(headings, heading)
		}
		alike := sameInOtherTypes(rows, r)
		if len(alike) < 3 {
			tables[heading] += pageRow(rows, []int{i})
			continue
		}
		sharedKeys[heading] = append(sharedKeys[heading], code(laneType.ReplaceAllString(r.Path, "")))
		if alike[0] == i {
			sharedTable += pageRow(rows, alike)
		}
	}

	page := pageIntroduction
	for _, heading := range headings {
		page += "\n## " + code(heading) + "\n\n"
		if keys := sharedKeys[heading]; keys != nil {
			page += "This type also has these [shared settings](#shared-by-several-destinations):\n"
			page += strings.Join(keys, ", ") + ".\n\n"
		}
		page += tableHead + tables[heading]
	}
	return page + "\n## Shared by several destinations\n\n" + tableHead + sharedTable
}

// laneType matches the start of a path that belongs to one type of lane.
var laneType = regexp.MustCompile(`^lanes\.<lane>\.\w+\.`)

// sameInOtherTypes returns the indexes of r, and of the rows that differ from it only in their type of lane.
func sameInOtherTypes(rows []Row, r Row) (indexes []int) {
	untyped := func(r Row) Row {
		r.Path = laneType.ReplaceAllString(r.Path, "")
		return r
	}
	for i, other := range rows {
		if untyped(other) == untyped(r) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// pageRow describes the settings at some indexes together, with their files. It spells out each key, for searches.
func pageRow(rows []Row, indexes []int) string {
	var keys, variables []string
	for _, i := range indexes {
		for _, r := range rows {
			isItsFile := r.SecretFile && r.Path == rows[i].Path+fileSuffix
			if r != rows[i] && !isItsFile {
				continue
			}
			keys = append(keys, code(r.Path))
			if !slices.Contains(variables, code(r.Variable)) {
				variables = append(variables, code(r.Variable))
			}
		}
	}
	first := rows[indexes[0]]
	return fmt.Sprintf("| %s | %s | %s | %s |\n",
		strings.Join(keys, "<br>"), strings.Join(variables, "<br>"), code(first.Default), first.Meaning)
}
