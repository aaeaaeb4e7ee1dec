import { setFlagsFromString } from 'node:v8'

/** By how much the heap may exceed what was alive at the last full collection. */
const growingPercent = {
  // Its heap is small and its buffers, which V8 counts with it, come and go by the megabyte: with V8's own factor that was a full
  // collection every 60 ms under 50 MB/s of writes.
  store: 400,
  // Its heap is the region tree, 450 MB with a million regions.
  pd: 50,
} as const

/** For the whole process. */
export function growHeapAs(role: keyof typeof growingPercent): void { setFlagsFromString(`--heap-growing-percent=${growingPercent[role]}`) }
