/**
 * Lets two copies of the client work together in one process: an application imports `karst-client`, and its test passes a client of
 * `karst/sim` or of `startCluster`. Registered symbols are the same in both.
 */

const ordinaryTest = Function.prototype[Symbol.hasInstance]

/** Makes `instanceof` of each class accept the instances of its namesake in another copy. A program's subclasses are not affected. */
export function shareClasses(classes: Readonly<Record<string, abstract new (...args: never[]) => object>>): void {
  for (const [name, shared] of Object.entries(classes)) {
    const mark = Symbol.for(`karst.class.${name}`)
    Object.defineProperty(shared.prototype, mark, { value: true })
    Object.defineProperty(shared, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        if (ordinaryTest.call(this, value)) return true
        return (
          this === shared && typeof value === 'object' && value !== null && mark in value && !Object.hasOwn(value, mark)
        )
      },
    })
  }
}

const functionKey = (name: string): symbol => Symbol.for(`karst.function.${name}`)

/** Offers a function that takes a client, and uses its private parts, to the other copies. @param clients  the clients' prototype */
export function shareFunction(clients: object, name: string, own: unknown): void {
  Object.defineProperty(clients, functionKey(name), { value: own })
}

/** @returns the namesake of `own` in the client's copy; undefined if that is this copy */
export function foreignFunction<F>(client: unknown, name: string, own: F): F | undefined {
  const found = (client as Readonly<Record<symbol, F | undefined>> | undefined)?.[functionKey(name)]
  return found === own ? undefined : found
}
