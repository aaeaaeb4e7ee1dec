/** JavaScript drops the arguments that a function does not declare, so `where(a, b)` would lose a condition. */
import { InvalidArgumentError } from './errors.js'

/** Whether a list has more than `count` elements. Those that are undefined say nothing, so they do not count. */
export const hasSurplus = (list: readonly unknown[], count: number): boolean =>
  list.length > count && list.slice(count).some(element => element !== undefined)

/** `keys.forEach(method)` passes an index and the array. The method's check of its options decides whether it accepts that. */
const isArrayCallback = (args: readonly unknown[]): boolean =>
  args.length === 3 && typeof args[1] === 'number' && Array.isArray(args[2])

type Method = (this: unknown, ...args: unknown[]) => unknown

/**
 * Makes methods of a class refuse surplus arguments with InvalidArgumentError.
 * @param failure  how these methods report errors
 * @param limits  the most arguments of each method, optionally with the form that the caller may have meant
 */
export function limitArguments<T extends object>(
  { prototype }: { readonly prototype: T },
  failure: 'throws' | 'rejects',
  limits: { readonly [name in keyof T]?: number | readonly [count: number, advice: string] },
): void {
  for (const [name, limit] of Object.entries(limits as Readonly<Record<string, number | [number, string]>>)) {
    const [count, advice] = typeof limit === 'number' ? [limit, 'remove the rest'] : limit
    const method = Reflect.get(prototype, name) as Method
    const most = count === 0 ? 'no arguments' : count === 1 ? 'one argument' : `at most ${count} arguments`
    const checked: Method = function (...args) {
      if (args.length <= count || !hasSurplus(args, count) || (count === 2 && isArrayCallback(args)))
        return method.apply(this, args)
      const error = new InvalidArgumentError(`${name} takes ${most}, and got ${args.length}: ${advice}`)
      if (failure === 'throws') throw error
      return Promise.reject(error)
    }
    Reflect.set(prototype, name, Object.defineProperty(checked, 'name', { value: name }))
  }
}
