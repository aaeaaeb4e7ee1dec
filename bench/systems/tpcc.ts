/** TPC-C on a TiDB server, through the go-tpc that bench/native/go-tpc/go.mod pins. Its tables are in the database `tpcc`. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { builtPath, sourcePath } from '../harness/built-programs.js'
import { BenchError, type LoadFigures } from '../harness/figures.js'
import { hasCommand } from '../harness/tools.js'
import { run } from './native-load.js'

const moduleFolder = sourcePath('go-tpc')
const programPath = (): string => builtPath('go-tpc')
const buildSecondsMax = 1_200
const secondsMaxPerWarehouse = 900
const graceSeconds = 120
const loadThreadsMax = 8
/** go-tpc checks conditions 1 to 10 and 12 of clause 3.3.2. The 11th holds only until the first delivery. */
const conditionCount = 11

export const tpccTables = [
  'warehouse',
  'district',
  'customer',
  'history',
  'new_order',
  'orders',
  'order_line',
  'stock',
  'item',
].map(name => `tpcc.${name}`)

/** The New-Order transactions of one interval, or of a whole run. */
export interface NewOrders {
  readonly isSummary: boolean
  readonly count: number
  readonly perSecond: number
  readonly p50: number
  readonly p99: number
  readonly p999: number
}

export async function buildGoTpc(signal: AbortSignal): Promise<void> {
  if (!hasCommand('go')) throw new BenchError('TPC-C needs Go 1.27 or later: https://go.dev/dl')
  await run(
    'go',
    ['build', '-C', moduleFolder, '-o', programPath(), 'github.com/pingcap/go-tpc/cmd/go-tpc'],
    buildSecondsMax,
    signal,
  )
}

/** @returns undefined for any other line of go-tpc's output */
export function readNewOrders(line: string): NewOrders | undefined {
  const kind = /^\[(Current|Summary)\] NEW_ORDER - /.exec(line)?.[1]
  if (kind === undefined) return undefined
  const field = (name: string): number => {
    const value = Number(line.split(` ${name}: `)[1]?.split(',')[0])
    if (Number.isNaN(value)) throw new BenchError(`cannot find ${name} in the output of go-tpc: ${line}`)
    return value
  }
  return {
    isSummary: kind === 'Summary',
    count: field('Count'),
    perSecond: field('TPM') / 60,
    p50: field('50th(ms)'),
    p99: field('99th(ms)'),
    p999: field('99.9th(ms)'),
  }
}

/** go-tpc exits with 0 even if a condition fails. @returns what is wrong */
export function readCheck(output: string, warehouses: number): string | undefined {
  const failure = output.split('\n').find(line => /fail|error/i.test(line))
  const checked = output.match(/^begin to check warehouse/gm)?.length ?? 0
  return (
    failure ??
    (checked < conditionCount * warehouses
      ? `go-tpc checked ${checked} of ${conditionCount * warehouses} conditions`
      : undefined)
  )
}

export class Tpcc {
  constructor(
    readonly port: number,
    readonly warehouses: number,
    readonly signal: AbortSignal,
  ) {}

  async load(): Promise<void> {
    await this.#toEnd('prepare', '--no-check', `--threads=${Math.min(this.warehouses + 1, loadThreadsMax)}`)
  }

  /** The consistency conditions of the specification. @returns what is wrong */
  async check(): Promise<string | undefined> {
    return readCheck(await this.#toEnd('check'), this.warehouses)
  }

  /**
   * Runs the whole mix without think times. The operations and latencies are those of New-Order, as in tpmC. A transaction of any kind that
   * returns an error counts as failed, unless it lost a deadlock.
   */
  async run(
    threads: number,
    seconds: number,
    intervals?: { readonly seconds: number; report(orders: NewOrders): void },
  ): Promise<LoadFigures> {
    const args = this.#args(
      'run',
      `--threads=${threads}`,
      `--time=${seconds}s`,
      `--interval=${intervals?.seconds ?? 2 * seconds}s`,
      '--ignore-error',
    )
    const child = spawn(programPath(), args, {
      stdio: ['ignore', 'pipe', 'pipe'],
      signal: this.signal,
      timeout: Math.ceil(1_000 * (seconds + graceSeconds)),
    })
    let errorText = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      errorText = (errorText + text).slice(0, 2_000)
    })
    child.on('error', error => {
      errorText += error.message
    })
    const closed = new Promise(resolve => {
      child.once('close', resolve)
    })
    let summary: NewOrders | undefined
    let firstError: string | undefined
    let failed = 0
    try {
      for await (const line of createInterface(child.stdout)) {
        const orders = readNewOrders(line)
        if (orders?.isSummary === true) summary = orders
        else if (orders !== undefined) intervals?.report(orders)
        else if (line.includes('execute run failed') && !line.includes('Deadlock found') && failed++ === 0)
          firstError = line
      }
    } finally {
      child.kill('SIGKILL')
      await closed
    }
    if (this.signal.aborted) throw new BenchError('stopped')
    if (summary === undefined) throw new BenchError(`go-tpc reported no new order: ${firstError ?? errorText.trim()}`)
    const { count: operations, perSecond, p50, p99, p999 } = summary
    return { operations, failed, seconds, perSecond, p50, p99, p999, clientCpuUs: NaN, firstError }
  }

  #toEnd(...args: string[]): Promise<string> {
    return run(programPath(), this.#args(...args), secondsMaxPerWarehouse * this.warehouses, this.signal)
  }

  #args(...args: string[]): string[] {
    return ['tpcc', ...args, `--warehouses=${this.warehouses}`, '--host=127.0.0.1', `--port=${this.port}`, '--db=tpcc']
  }
}
