/**
 * Empties a list of a node, and returns its items in a new list, which the node never touches again.
 *
 * Giving the node a new list instead would be costly with many groups. That list would wait for its group's next write, and so reach
 * V8's old generation. There it would keep its later items alive until a full collection, although nothing refers to it any more.
 */
// Hot path: measure changes with bench regions spread.
export function drain<T>(list: T[]): T[] {
  const items = list.slice()
  // Unlike splice, this frees the list's capacity, which an idle group would keep.
  list.length = 0
  return items
}
