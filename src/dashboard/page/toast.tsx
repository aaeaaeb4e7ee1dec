/** The outcome of the last playground action. */
import { useEffect } from 'preact/hooks'
import { printable } from '../format.js'

export interface Outcome {
  readonly text: string
  readonly isRefused: boolean
}

/** An outcome describes one moment, so it must not stay beside a later state of the cluster. */
const shownMs = 10_000

export function Toast({ outcome, onClose }: { readonly outcome: Outcome; readonly onClose: () => void }) {
  useEffect(() => {
    const timer = setTimeout(onClose, shownMs)
    return () => {
      clearTimeout(timer)
    }
  }, [outcome])
  return (
    <p class={`toast ${outcome.isRefused ? 'bad' : 'plain'}`} role={outcome.isRefused ? 'alert' : 'status'}>
      {printable(outcome.text)} <button onClick={onClose}>Close</button>
    </p>
  )
}
