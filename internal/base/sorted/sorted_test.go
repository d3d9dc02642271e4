package sorted

import "fmt"

func ExampleMap() {
	for name, n := range Map(map[string]int{"c": 3, "b": 2, "a": 1}) {
		if name == "c" {
			break
		}
		fmt.Println(name, n)
	}
	// Output:
	// a 1
	// b 2
}
