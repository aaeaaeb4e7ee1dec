/**
 * `{ ...base, ...more }`, for code that runs for each request and adds properties. On Node 20, an object that begins as a spread gets a
 * hidden class of its own when a property is added. That costs a microsecond, and every later access to it misses the inline caches.
 */
export const extend = <Base extends object, const More extends object>(
  base: Base,
  more: More,
): Omit<Base, keyof More> & More => Object.assign({}, base, more)
