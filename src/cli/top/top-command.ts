import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { ignore } from '../../common/assert.js'
import { apiPrefix, type Overview } from '../../dashboard/api.js'
import { printable, staleAfterMs } from '../../dashboard/format.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { readSecretFile } from '../../security/cluster-secret.js'
import { commandTls } from '../../security/command-tls.js'
import { httpGet } from '../../runtime/network/http-get.js'
import { dialProblem } from '../../transport/tls/tls-errors.js'
import { addressesOption, durationOption } from '../arguments.js'
import { printJson, printLine } from '../output.js'
import { screenOf, staleScreenOf } from './top-screen.js'

interface TopOptions {
  readonly statusAddr: readonly string[]
  readonly tokenFile?: string
  readonly interval: number
  readonly json?: true
}

const help = `
Examples:
  karst top                                  watch the local playground; q or Ctrl-C quits
  karst top --json                           print one sample as JSON
  karst top --status-addr 10.0.0.1:3380,10.0.0.2:3380 --token-file ./status-token

It shows the dashboard's overview and uses the dashboard's address. When stdout is not a terminal, it prints one screen and exits.`

const responseMsMax = 10_000
/** Switches to the alternate screen and hides the cursor. Wrapping is off, because wide characters can make a line overflow. */
const terminal = { enter: '\x1b[?1049h\x1b[?25l\x1b[?7l', leave: '\x1b[?7h\x1b[?25h\x1b[?1049l', home: '\x1b[H\x1b[J' }

export function register(program: Command): void {
  program
    .command('top')
    .description('show a live view of stores, hot ranges, slow requests and lock waits')
    .addHelpText('after', help)
    .option(
      '--status-addr <host:port,…>',
      'HTTP addresses of PD members; the first that ' + 'responds is used',
      addressesOption,
      ['127.0.0.1:2380'],
    )
    .option('--token-file <file>', "file with PD's status token; required from other machines")
    .option('--interval <duration>', 'refresh interval', durationOption, 2_000)
    .option('--json', 'print one JSON object and exit')
    .action(async (options: TopOptions) => {
      const token = options.tokenFile === undefined ? undefined : readSecretFile(options.tokenFile, 'the status token')
      const fetchNext = (signal?: AbortSignal): Promise<Overview> => fetchOverview(options.statusAddr, token, signal)
      let first = await fetchNext()
      // Rates need two polls of the stores, and the first request to an idle PD starts only the first poll.
      const isOneScreen = !process.stdout.isTTY && !options.json
      if (isOneScreen && first.latest.reads === null) first = await sleep(first.refreshMs).then(() => fetchNext())
      if (options.json) printJson(first)
      else if (process.stdout.isTTY) await refresh(first, fetchNext, options.interval)
      else printLine(screenOf(first, { columns: Infinity, rows: Infinity }).join('\n'))
    })
}

/** @throws CommandError */
async function fetchOverview(
  addresses: readonly string[],
  token: string | undefined,
  signal: AbortSignal | undefined,
): Promise<Overview> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
  const failures = [] as string[]
  const tls = commandTls()
  for (const address of addresses) {
    try {
      const request = httpGet(address, `${apiPrefix}overview`, tls, { headers, signal, timeout: responseMsMax })
      request
        .on('timeout', () => request.destroy(new Error('no ' + 'response')))
        .on('error', error => {
          ignore(error, 'the awaits hear of it')
        })
      const [response] = (await once(request, 'response')) as [IncomingMessage]
      const body = (await json(response)) as Overview | { readonly error?: string }
      if ('hottest' in body) return body
      failures.push(`${address}: ${body.error ?? 'this is not PD'}`)
    } catch (error) {
      failures.push(
        `${address}: ${error instanceof SyntaxError ? "this is not PD's HTTP address" : dialProblem(error as Error)}`,
      )
    }
  }
  throw new CommandError(
    'PdUnreachable',
    printable(`${failures.join('; ')}. Pass the dashboard's address to --status-addr`),
  )
}

/** Redraws until a key or a signal ends it. */
async function refresh(
  first: Overview,
  fetchNext: (signal: AbortSignal) => Promise<Overview>,
  intervalMs: number,
): Promise<void> {
  const { stdin, stdout } = process
  const end = new AbortController()
  let shown = { overview: first, failure: '' }
  const draw = (): void => {
    const size = { columns: stdout.columns || 80, rows: stdout.rows || 24 }
    const lines = shown.failure === '' ? screenOf(shown.overview, size) : staleScreenOf(shown.overview, shown.failure)
    const styled = (line: string, at: number): string =>
      lines[at - 1] === '' || line.startsWith('!') ? `\x1b[1m${line}\x1b[0m` : line
    stdout.write(terminal.home + lines.map(styled).join('\n'))
  }
  for (const signal of ['SIGINT', 'SIGTERM'])
    process.once(signal, () => {
      end.abort()
    })
  if (stdin.isTTY)
    stdin.setRawMode(true).on('data', keys => {
      if (keys.includes('q') || keys.includes('\x03')) end.abort()
    })
  stdout.on('resize', draw).write(terminal.enter)
  try {
    while (!end.signal.aborted) {
      draw()
      // Mark the screen as stale on a timer, because a request to a hung PD fails only after its timeout.
      const overdue = setTimeout(
        () => {
          shown = { ...shown, failure: shown.failure || 'waiting for PD' }
          draw()
        },
        Math.min(2 ** 31 - 1, intervalMs + staleAfterMs(shown.overview)),
      )
      shown = await sleep(intervalMs, end.signal, { signal: end.signal })
        .then(fetchNext)
        .then(
          overview => ({ overview, failure: '' }),
          (error: unknown) => ({ ...shown, failure: (error as Error).message }),
        )
      clearTimeout(overdue)
    }
  } finally {
    stdout.off('resize', draw).write(terminal.leave)
    if (stdin.isTTY) stdin.setRawMode(false).pause()
  }
}
