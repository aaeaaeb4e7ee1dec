import { PdUnavailableError, type PdClient } from '../pd/api.js'

/** The methods that send nothing and return no promise. */
const localMethods: ReadonlySet<string | symbol> = new Set<keyof PdClient>(['close', 'obey'])

/** A view of `pd` whose new requests reject, as those of a closed PD client do, once `isClosed` returns true. */
export function pdUntil(pd: PdClient, isClosed: () => boolean): PdClient {
  return new Proxy(pd, {
    get: (_, name) => {
      const member: unknown = Reflect.get(pd, name)
      if (typeof member !== 'function' || name in Object.prototype) return member
      return (...given: unknown[]): unknown =>
        isClosed() && !localMethods.has(name)
          ? Promise.reject(new PdUnavailableError(`${String(name)}: the PD client is closed`))
          : Reflect.apply(member, pd, given)
    },
  })
}
