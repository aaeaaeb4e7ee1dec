// @ts-check
// A minimal Debian in a folder, for the checks that run the archive and the image. It needs root.
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { run, withProgress } from '../install/steps.mjs'

/** @param {string} release @param {string} folder  keeps the tree for the next run @returns {Promise<string>} the tree */
export async function debianTree(release, folder) {
  const [tree, unfinished] = [join(folder, release), join(folder, `${release}.part`)]
  if (existsSync(tree)) return tree
  mkdirSync(folder, { recursive: true })
  rmSync(unfinished, { recursive: true, force: true })
  // In a namespace of its own, an interrupted debootstrap leaves nothing mounted.
  await withProgress(`bootstrapping ${release}`,
    () => run('debootstrap', 'unshare', ['--mount', 'debootstrap', '--variant=minbase', release, unfinished], folder))
  renameSync(unfinished, tree)
  return tree
}

/**
 * The command line that runs a program in a tree, as process 1. All its mounts and processes end with it.
 * @param {string} tree
 * @param {{ user: string, env: readonly string[], cwd: string }} options  UID:GID, and NAME=VALUE
 * @param {readonly string[]} words
 */
export function inTree(tree, { user, env, cwd }, words) {
  const enter = 'mount --bind /dev "$0/dev" && mount -t proc proc "$0/proc" && exec "$@"'
  return ['unshare', '--mount', '--pid', '--fork', '--kill-child', 'sh', '-c', enter, tree,
    'chroot', `--userspec=${user}`, tree, '/usr/bin/env', '--ignore-environment', `--chdir=${cwd}`, ...env, ...words]
}

/**
 * A shell script that starts a playground, runs the put and the get that it prints, and stops it. It prints "ok" and "world", and then
 * the files that a store has mapped.
 * @param {string} playground  the command
 */
export const followPlayground = playground => `
  : >printed; ${playground} --pd-port 0 >printed &
  until grep -q '^Ctrl-C' printed; do kill -0 $!; sleep 0.2; done
  grep -q '^karst is ready' printed
  eval "$(grep -E '^  (export |.* kv (put|get) )' printed)"
  grep -o '/.*' "/proc/$(sed -n 's/^  kill -9 \\([0-9]*\\).*/\\1/p' printed)/maps" | sort -u
  kill $!; wait $!`
