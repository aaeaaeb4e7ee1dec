/** The load programs that a scenario starts. They are killed when it ends, and by Ctrl-C. */
import {
  fork,
  spawn,
  type ChildProcess,
  type ChildProcessWithoutNullStreams,
  type ForkOptions,
} from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Bench } from './bench.js'
import { BenchError } from './figures.js'

function own<Child extends ChildProcess>(bench: Bench, child: Child): Child {
  const kill = (): boolean => child.kill('SIGKILL')
  bench.signal.addEventListener('abort', kill)
  bench.teardown(() => {
    bench.signal.removeEventListener('abort', kill)
    kill()
  })
  return child
}

export const forkProgram = (
  bench: Bench,
  script: URL,
  args: readonly string[],
  options: ForkOptions = {},
): ChildProcess => own(bench, fork(script, args, options))

/** Sends a message to a forked program. @returns its next message @throws BenchError if it exits first */
export function request<Message>(child: ChildProcess, message: object): Promise<Message> {
  return new Promise((resolve, reject) => {
    const onExit = (): void => reject(new BenchError(`a client exited with ${child.exitCode ?? child.signalCode}`))
    if (!child.connected) return onExit()
    child.send(message)
    child.once('exit', onExit).once('message', response => {
      child.off('exit', onExit)
      resolve(response as Message)
    })
  })
}

/** A program that reads lines, and responds with lines. */
export class LineProgram {
  readonly child: ChildProcessWithoutNullStreams
  readonly #lines: AsyncIterator<string, undefined>
  readonly #closed: Promise<unknown>
  #log = ''

  constructor(bench: Bench, program: string, args: readonly string[], env = process.env) {
    this.child = own(bench, spawn(program, args, { env }))
    this.#closed = once(this.child, 'close')
    this.child.stderr.setEncoding('utf8').on('data', (text: string) => {
      this.#log = (this.#log + text).slice(-2_000)
    })
    // `request` reports a program that has exited.
    this.child.stdin.on('error', () => undefined)
    this.#lines = createInterface({ input: this.child.stdout })[Symbol.asyncIterator]()
  }

  /** Sends the line, if there is one. @returns the next line of the output @throws BenchError if the program has exited */
  async request(line?: string): Promise<string> {
    if (line !== undefined) this.child.stdin.write(`${line}\n`)
    const { value } = await this.#lines.next()
    if (value !== undefined) return value
    await this.#closed
    throw new BenchError(`a load program has exited: ${this.#log}`)
  }
}
