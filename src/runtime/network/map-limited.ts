/** Like `Promise.all(items.map(run))`, with at most `atOnceMax` calls in progress. */
export async function mapLimited<Item, Value>(
  items: readonly Item[],
  atOnceMax: number,
  run: (item: Item) => Promise<Value>,
): Promise<Value[]> {
  const values: Value[] = []
  const left = items.entries()
  const work = async (): Promise<void> => {
    for (const [at, item] of left) values[at] = await run(item)
  }
  await Promise.all(Array.from({ length: atOnceMax }, work))
  return values
}
