/**
 * Assigns each row a distinct column at the lowest total cost: the Hungarian method, O(rows² · columns). Ties break deterministically.
 * @param costs  integers, indexed [row][column]; no more rows than columns
 * @returns the column of each row
 */
export function assign(costs: readonly (readonly number[])[]): readonly number[] {
  const rows = costs.length
  const columns = costs[0]?.length ?? 0
  // Rows and columns are numbered from 1 here, and 0 means none.
  const rowPrice = new Array<number>(rows + 1).fill(0)
  const columnPrice = new Array<number>(columns + 1).fill(0)
  const rowOf = new Array<number>(columns + 1).fill(0)
  for (let row = 1; row <= rows; row++) {
    rowOf[0] = row
    let column = 0
    const least = new Array<number>(columns + 1).fill(Infinity)
    const isSeen = new Array<boolean>(columns + 1).fill(false)
    const from = new Array<number>(columns + 1).fill(0)
    do {
      isSeen[column] = true
      const at = rowOf[column]!
      let delta = Infinity
      let next = 0
      for (let other = 1; other <= columns; other++) {
        if (isSeen[other]!) continue
        const cost = costs[at - 1]![other - 1]! - rowPrice[at]! - columnPrice[other]!
        if (cost < least[other]!) {
          least[other] = cost
          from[other] = column
        }
        if (least[other]! < delta) {
          delta = least[other]!
          next = other
        }
      }
      for (let other = 0; other <= columns; other++) {
        if (isSeen[other]!) {
          rowPrice[rowOf[other]!]! += delta
          columnPrice[other]! -= delta
        } else {
          least[other]! -= delta
        }
      }
      column = next
    } while (rowOf[column] !== 0)
    for (; column !== 0; column = from[column]!) rowOf[column] = rowOf[from[column]!]!
  }
  const found = new Array<number>(rows).fill(-1)
  for (let column = 1; column <= columns; column++) if (rowOf[column] !== 0) found[rowOf[column]! - 1] = column - 1
  return found
}
