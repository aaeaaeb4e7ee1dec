/** `karst setup`: compiles the addon ahead of time, and shows what the installation uses. */
import { addonPath, loadAddon } from '#first-use'
import type { Command } from 'commander'
import { karstVersion } from '../../runtime/version.js'
import { socketLibraryStatus } from '../../transport/sockets/server-library.js'
import { printJson, printLine } from '../output.js'

const help = `
The first node that starts compiles the addon by itself. Run this beforehand when that should not happen then: in a container image,
or as root for a service whose account cannot write anywhere. It also writes V8's code cache, which makes commands start sooner.

Examples:
  karst setup
  KARST_CACHE_DIR=/var/cache/karst karst setup

Exit codes: 0 ready, 1 the addon cannot be built or loaded, 2 wrong usage.`

export function register(program: Command): void {
  program
    .command('setup')
    .description('compile the storage addon if needed, and show what this installation uses')
    .addHelpText('after', help)
    .option('--json', 'print one JSON object')
    .action(async ({ json }: { readonly json?: true }) => {
      loadAddon()
      const { ensureCodeCache } = await import('#scripts/install/bundle-loader.mjs')
      ensureCodeCache()
      const version = karstVersion()
      const addon = addonPath()
      const sockets = socketLibraryStatus()
      if (json) printJson({ version, addon, sockets })
      else printLine(`karst ${version} is ready\naddon    ${addon}\nsockets  ${sockets.library}: ${sockets.reason}`)
    })
}
