/**
 * Adds the caller's frames to the stack of an error.
 *
 * Most errors are created in a timer or a socket's callback, whose stack says nothing about the program. Capturing a stack at each
 * call would cost more than the rest of a request. V8 can instead list the async functions that await a promise, if the stack is
 * captured in a reaction that leads to that promise. So nothing is done until a call has failed.
 */
import { KarstError } from './errors.js'

/** An error passes several public calls on its way up, and one error may fail many calls. */
const framesMax = 40

const noFrames = Symbol('noFrames')

/** Creates an error without stack frames, to which `withCallerStack` adds none. Frames cost several times as much as a request. */
export function withoutFrames<E extends KarstError>(create: () => E): E {
  const { stackTraceLimit } = Error
  Reflect.set(Error, 'stackTraceLimit', 0)
  try {
    return Object.defineProperty(create(), noFrames, { value: true })
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

/** Call it in a `catch` block of a public async function. @returns `error` */
export function withCallerStack<E>(error: E): E {
  if (!(error instanceof KarstError) || noFrames in error || typeof error.stack !== 'string') return error
  const here: { stack?: unknown } = {}
  Error.captureStackTrace(here, withCallerStack)
  if (typeof here.stack !== 'string') return error
  const known = new Set(framesOf(error.stack))
  const added = framesOf(here.stack).filter(frame => !known.has(frame))
  if (known.size + added.length <= framesMax) Reflect.set(error, 'stack', [error.stack, ...added].join('\n'))
  return error
}

/** `withCallerStack` for the failure of `work`, at the cost of one more promise. */
export async function inCaller<T>(work: Promise<T>): Promise<T> {
  try {
    return await work
  } catch (error) {
    throw withCallerStack(error)
  }
}

const framesOf = (stack: string): string[] => stack.split('\n').filter(line => line.startsWith('    at '))

/**
 * For a promise that a callback settles: `resolve(rejection(error))` in place of `reject(error)`.
 * @param onRejecting  runs just before the rejection. A handler that it attaches earlier would hide the caller from V8
 */
export async function rejection(error: unknown, onRejecting?: () => void): Promise<never> {
  // `resolve` takes one microtask to link the caller's promise to this one.
  await undefined
  await undefined
  withCallerStack(error)
  onRejecting?.()
  throw error
}
