// @ts-check
// What the Debian package holds and depends on, apart from libraries.
import { manualFiles } from './manual.mjs'

/** @returns {string[]} the files and folders of /opt/karst, without Node and its packages */
export const programFiles = () => ['package.json', 'LICENSE', 'bin', 'dist/src', 'dist/bench', 'dist/dashboard', 'bench/native', 'docs', 'ops',
  'packaging/cluster', 'packaging/systemd', 'packaging/tidb', 'schemas', 'scripts/install', 'build/Release/karst.node', ...manualFiles()]

/** The programs that the units and maintainer scripts run, other than those of essential packages, and the package of each. */
export const neededPrograms = { useradd: 'passwd', '/bin/kill': 'procps' }
