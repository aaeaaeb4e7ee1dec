/** The knobs of push-down scans. The store's thread resolves them, and the workers get the numbers. */
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'

export const scanKnobs = {
  /** A batch ends when its strings fill the heap. The heap grows only for a single row that is larger. */
  heapBytes: knob('coprocessor.scan.heap-bytes', { usual: 1 << 20, least: 1 }),
  /** The work of one native call, visible rows or not: about a millisecond. A seek takes two steps, and a key one more. */
  batchSteps: knob('coprocessor.scan.batch-steps', { usual: 4_096, least: 3 }),
  /** A batch that took fewer steps to read is cached only next to a larger one. */
  largeBatchSteps: knob('coprocessor.scan.large-batch-steps', { usual: 256, least: 1 }),
  /** The batches that a scan takes along to the long lane. What lies beyond them is read again. */
  loggedBytes: knob('coprocessor.scan.logged-bytes', { usual: 4 << 20, least: 0 }),
  loggedBatches: knob('coprocessor.scan.logged-batches', { usual: 64, least: 0 }),
  /** The smallest part of a divided range. Scanning a smaller one would take less time than the request for it. */
  partBytesMin: knob('coprocessor.scan.part-bytes', { usual: 512 << 10, least: 1 }),
  /** A page of the in-memory engine. These bound the time for which it blocks the event loop. */
  pageBytes: knob('coprocessor.scan.page-bytes', { usual: 1 << 20, least: 1 }),
  pageKeys: knob('coprocessor.scan.page-keys', { usual: 1_024, least: 1 }),
  pageRanges: knob('coprocessor.scan.page-ranges', { usual: 256, least: 1 }),
}

export type ScanLimits = KnobValues<typeof scanKnobs>
export const usualScanLimits: ScanLimits = knobValues(scanKnobs, undefined)
