/** A source of nondeterminism, and the stub that replaces it while simulated code runs. */
export interface Leak {
  readonly owner: object
  readonly name: string
  readonly standIn: unknown
}

/**
 * Makes real clocks, timers and random sources throw while simulated code runs. Using one then gives an error with a stack
 * trace, instead of a run that cannot be replayed.
 */
export class GlobalsGuard {
  readonly #saved: [object, string, PropertyDescriptor | undefined][] = []

  constructor(readonly leaks: readonly Leak[] = ownLeaks()) {}

  get isUp(): boolean {
    return this.#saved.length > 0
  }

  /** @throws what `slice` throws */
  run(slice: () => void): void {
    this.up()
    try {
      slice()
    } finally {
      this.down()
    }
  }

  up(): void {
    if (this.isUp) return
    for (const { owner, name, standIn } of this.leaks) {
      const descriptor = Object.getOwnPropertyDescriptor(owner, name)
      if (descriptor?.configurable === false) continue
      // Without a descriptor the property is inherited, and an own property shadows it.
      this.#saved.push([owner, name, descriptor])
      Object.defineProperty(owner, name, { value: standIn, configurable: true, writable: true })
    }
  }

  down(): void {
    for (const [owner, name, descriptor] of this.#saved.splice(0)) {
      if (descriptor === undefined) Reflect.deleteProperty(owner, name)
      else Object.defineProperty(owner, name, descriptor)
    }
  }
}

function ownLeaks(): readonly Leak[] {
  const leaks: readonly (readonly [object, string])[] = [
    [Date, 'now'],
    [globalThis, 'Date'],
    [Math, 'random'],
    [performance, 'now'],
    [globalThis, 'setTimeout'],
    [globalThis, 'setInterval'],
    [globalThis, 'setImmediate'],
    [process, 'hrtime'],
    [process, 'nextTick'],
    [crypto, 'getRandomValues'],
    [crypto, 'randomUUID'],
    [globalThis, 'fetch'],
  ]
  return leaks.map(([owner, name]) => ({
    owner,
    name,
    standIn: (): never => {
      throw new Error(`${name} was used inside a simulated run; use Env instead`)
    },
  }))
}
