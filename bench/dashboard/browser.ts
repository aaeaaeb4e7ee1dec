/** A playground, a load on it, and Debian's Chromium on its dashboard: for the test, and for bench/dashboard. */
import { execFileSync } from 'node:child_process'
import { chromium, type Browser, type BrowserContextOptions, type Locator, type Page } from 'playwright-core'
import { regionFrom } from '../../src/cli/ctl/ctl-scatter.js'
import { ignore } from '../../src/common/assert.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import { openConnection, type Connection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { folder, serve, type Owner } from '../harness/cli-service.js'

export async function launch(owner: Owner): Promise<Browser> {
  const executablePath = execFileSync('sh', ['-c', 'command -v chromium'], { encoding: 'utf8' }).trim()
  const browser = await chromium.launch({ executablePath, timeout: patienceMs, args: ['--disable-gpu'] })
  owner.teardown(() => browser.close())
  return browser
}

export class Viewer {
  /** Of the console, and exceptions. */
  readonly errors: string[] = []
  readonly origins = new Set<string>()

  private constructor(readonly page: Page) {
    page.setDefaultTimeout(patienceMs)
    page.on('console', message => {
      if (message.type() === 'error') this.errors.push(`${message.text()} ${message.location().url}`)
    })
    page.on('pageerror', error => this.errors.push(String(error.stack)))
    page.on('request', request => this.origins.add(new URL(request.url()).origin))
  }

  static async open(browser: Browser, url: string, options: BrowserContextOptions = {}): Promise<Viewer> {
    const viewer = new Viewer(
      await browser.newPage({ viewport: { width: 1_400, height: 900 }, reducedMotion: 'reduce', ...options }),
    )
    await viewer.page.goto(url)
    return viewer
  }

  button(name: string, within: Page | Locator = this.page): Locator {
    return within.getByRole('button', { name, exact: true })
  }
  card(storeId: number): Locator {
    return this.page.locator(`.store[aria-label="store ${storeId}"]`)
  }
  texts(selector: string): Promise<string[]> {
    return this.page.locator(selector).allTextContents()
  }
  async shows(selector: string, hasText: string | RegExp): Promise<void> {
    await this.page.locator(selector, { hasText }).first().waitFor()
  }

  /** The cells of a panel's table. */
  rows(panel: string): Promise<string[][]> {
    return this.page.evaluate(
      `[...document.querySelectorAll('#${panel} tbody tr')].map(row => [...row.cells].map(cell => cell.textContent))`,
    )
  }

  /** Of the page and of the first answer to each question, as they travelled. */
  weightBytes(): Promise<number> {
    return this.page.evaluate(`[...new Map(performance.getEntries().reverse().map(one => [one.name, one.transferSize ?? 0])).values()]
      .reduce((sum, bytes) => sum + bytes)`)
  }
}

export interface Ground {
  readonly dashboard: string
  readonly endpoints: readonly string[]
  readonly pd: readonly { readonly pid: number }[]
  readonly stores: readonly { readonly storeId: number; readonly pid: number }[]
  readonly connection: Connection
}

export async function playground(owner: Owner, ...flags: readonly string[]): Promise<Ground> {
  const ready = (await serve(owner, ['playground', '--json', '--pd-port', '0', '--data-dir', folder(owner), ...flags])
    .line) as unknown as Ground
  const connection = openConnection({ name: 'viewer', log: noLog, pdAddresses: ready.endpoints })
  owner.teardown(() => {
    connection.close()
  })
  return { ...ready, connection }
}

export async function splitAt({ connection }: Ground, keys: readonly string[]): Promise<void> {
  for (const key of keys)
    await waitFor(`a region from ${key}`, patienceMs, () => regionFrom(connection, engineKeyOf(wireKeyOfText(0, key))))
}

/** Does it again and again, until its owner ends. */
export function repeat(owner: Owner, pauseMs: number, work: (isOver: () => boolean) => Promise<unknown>): void {
  let isOver = false
  owner.teardown(() => {
    isOver = true
  })
  void (async () => {
    while (!isOver)
      await Promise.all([
        sleep(pauseMs),
        work(() => isOver).catch((error: unknown) => {
          ignore(error, 'stores are harmed on purpose')
        }),
      ])
  })()
}
