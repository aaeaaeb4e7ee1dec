import type { UnparsedCommand } from './batch-message.js'

/** A record is the command's id, its time of arrival and its length, followed by its bytes. */
const offsets = { id: 0, arrivedAtMs: 8, length: 16, bytes: 20 } as const
/** A new block is as large as all others together, within these bounds. A larger command gets its own. */
const blockBytes = { least: 4 << 10, most: 64 << 10 } as const

interface Block {
  readonly bytes: Uint8Array
  readonly view: DataView
  readAt: number
  writeAt: number
}

export interface BlockMemory {
  /** @returns false: there is none left */
  takeMemory(bytes: number): boolean
  releaseMemory(bytes: number): void
}

/**
 * A FIFO queue of encoded commands. It copies them into blocks, so a million commands give the garbage collector nothing to trace, and
 * none keeps the input buffer of its refused neighbours alive. A block is never reused, because running commands are views of it.
 */
// Hot path: measure changes with bench overload --open-loop.
export class HeldCommands {
  length = 0
  readonly #memory: BlockMemory
  readonly #blocks: Block[] = []
  #bytes = 0

  constructor(memory: BlockMemory) {
    this.#memory = memory
  }

  get bytes(): number {
    return this.#bytes
  }

  /** When the oldest command arrived, which must exist. */
  get oldestAtMs(): number {
    const { view, readAt } = this.#blocks[0]!
    return view.getFloat64(readAt + offsets.arrivedAtMs, true)
  }

  /** @returns false: there is no memory for it */
  push(id: number, arrivedAtMs: number, command: Uint8Array): boolean {
    const size = offsets.bytes + command.length
    let block = this.#blocks.at(-1)
    if (block === undefined || block.writeAt + size > block.bytes.length) block = this.#addBlock(size)
    if (block === undefined) return false
    const { view, writeAt } = block
    view.setFloat64(writeAt + offsets.id, id, true)
    view.setFloat64(writeAt + offsets.arrivedAtMs, arrivedAtMs, true)
    view.setUint32(writeAt + offsets.length, command.length, true)
    block.bytes.set(command, writeAt + offsets.bytes)
    block.writeAt += size
    this.length++
    return true
  }

  #addBlock(recordBytes: number): Block | undefined {
    const size = Math.max(recordBytes, blockBytes.least, Math.min(this.#bytes, blockBytes.most))
    if (!this.#memory.takeMemory(size)) return undefined
    const bytes = new Uint8Array(size)
    const block = { bytes, view: new DataView(bytes.buffer), readAt: 0, writeAt: 0 }
    this.#blocks.push(block)
    this.#bytes += size
    return block
  }

  /** Removes the oldest command, which must exist. */
  shift(): UnparsedCommand {
    const block = this.#blocks[0]!
    const { readAt } = block
    const arrivedAtMs = this.oldestAtMs
    const id = this.drop()
    return { id, arrivedAtMs, bytes: block.bytes.subarray(readAt + offsets.bytes, block.readAt) }
  }

  /** Like `shift`. @returns only the id */
  drop(): number {
    const block = this.#blocks[0]!
    const id = block.view.getFloat64(block.readAt + offsets.id, true)
    block.readAt += offsets.bytes + block.view.getUint32(block.readAt + offsets.length, true)
    this.length--
    if (block.readAt === block.writeAt) this.#freeBlock()
    return id
  }

  clear(): void {
    while (this.#blocks.length > 0) this.#freeBlock()
    this.length = 0
  }

  #freeBlock(): void {
    const { length } = this.#blocks.shift()!.bytes
    this.#bytes -= length
    this.#memory.releaseMemory(length)
  }
}
