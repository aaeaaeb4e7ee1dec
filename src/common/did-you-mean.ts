/** The number of edits (insert, delete, replace, swap of adjacent characters) between two strings. */
export function editDistance(left: string, right: string): number {
  const width = right.length + 1
  const rows = new Uint16Array((left.length + 1) * width)
  for (let i = 0; i <= left.length; i++) rows[i * width] = i
  for (let j = 0; j <= right.length; j++) rows[j] = j
  for (let i = 1; i <= left.length; i++) {
    for (let j = 1; j <= right.length; j++) {
      const same = left[i - 1] === right[j - 1] ? 0 : 1
      let best = Math.min(
        rows[(i - 1) * width + j]! + 1,
        rows[i * width + j - 1]! + 1,
        rows[(i - 1) * width + j - 1]! + same,
      )
      const swapped = i > 1 && j > 1 && left[i - 1] === right[j - 2] && left[i - 2] === right[j - 1]
      if (swapped) best = Math.min(best, rows[(i - 2) * width + j - 2]! + 1)
      rows[i * width + j] = best
    }
  }
  return rows[rows.length - 1]!
}

/** The known word nearest to `text`, if it is near enough to be a likely typo. */
export function nearest(text: string, known: readonly string[]): string | undefined {
  let best: string | undefined
  let bestDistance = Math.max(2, Math.floor(text.length / 3)) + 1
  for (const word of known) {
    const distance = editDistance(text, word)
    if (distance < bestDistance) {
      best = word
      bestDistance = distance
    }
  }
  return best
}

/** Like `nearest`, for camel-case names. It ignores case, and also finds a name with a word more or less: `ttlSeconds` for `ttl`. */
export function nearestName(text: string, known: readonly string[]): string | undefined {
  const given = text.toLowerCase()
  const names = known.map(name => name.toLowerCase())
  const [related] = names
    .filter(name => Math.min(name.length, given.length) >= 3 && (name.includes(given) || given.includes(name)))
    .sort((left, right) => editDistance(given, left) - editDistance(given, right))
  const typo = nearest(given, names)
  const best = typo !== undefined && editDistance(given, typo) <= 1 ? typo : (related ?? typo)
  return best === undefined ? undefined : known[names.indexOf(best)]
}
