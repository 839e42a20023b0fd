// oxlint-disable-next-line import/no-unassigned-import -- This is how Next.js loads a style sheet.
import "./globals.css";

export const metadata = { title: "A live poll on kvraft" };

export default function Layout({ children }) {
  return (
    <html lang="en">
      <body className="bg-slate-100 text-slate-900">{children}</body>
    </html>
  );
}
