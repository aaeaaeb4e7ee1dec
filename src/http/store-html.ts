/** A store's page at `/`, with its name and links to its other pages. */
export function storeHtml(title: string, pdAddresses: readonly string[]): string {
  const escape = (text: string): string => text.replace(/[&<>"]/g, sign => `&#${sign.charCodeAt(0)};`)
  return `<!doctype html><html lang="en"><head><meta charset="utf-8"><title>${escape(title)}</title></head>
<body style="font:15px system-ui;margin:2rem"><h1>${escape(title)}</h1><p>PD: ${escape(pdAddresses.join(', '))}</p>
<p><a href="status">status</a> · <a href="ready?verbose">ready</a> · <a href="metrics">metrics</a> · <a href="config">config</a></p>
</body></html>
`
}
